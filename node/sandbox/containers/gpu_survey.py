"""A script that prints, as JSON, the driver's version of CUDA and the cards in CUDA's own order.

It runs outside a container, with the node's variables, so it sees what the owner's programs see.
Its first call also makes a headless machine create the device files. It needs only the standard
library and NVIDIA's driver.
"""

import ctypes
import json
import sys
from uuid import UUID


def _survey() -> dict[str, object]:
    driver = ctypes.CDLL("libcuda.so.1")

    def call(name: str, *arguments: object) -> None:
        if code := getattr(driver, name)(*arguments):
            sys.exit(f"{name} failed with the CUDA error {code}")

    version, count, device = ctypes.c_int(), ctypes.c_int(), ctypes.c_int()
    call("cuInit", 0)
    call("cuDriverGetVersion", ctypes.byref(version))
    call("cuDeviceGetCount", ctypes.byref(count))
    uuids = []
    for index in range(count.value):
        uuid = ctypes.create_string_buffer(16)
        call("cuDeviceGet", ctypes.byref(device), index)
        call("cuDeviceGetUuid", uuid, device)
        uuids.append(f"GPU-{UUID(bytes=uuid.raw)}")
    return {"cuda": version.value, "uuids": uuids}


if __name__ == "__main__":
    json.dump(_survey(), sys.stdout)
