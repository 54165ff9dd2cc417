"""Finds the devices that a container needs for NVIDIA GPUs."""

import re
from collections.abc import Sequence
from pathlib import Path

from econode.selling.calling import RunFailed
from node.machine import gpus

DRIVER = Path("/proc/driver/nvidia/gpus")
SYSTEM_FILES = ("/sys/devices/system/memory", "/sys/module/nvidia", "/sys/module/nvidia_uvm")
_SHARED_DEVICES = ("nvidiactl", "nvidia-uvm", "nvidia-uvm-tools")


def list_devices(names: Sequence[str]) -> list[Path]:
    """The device files for the GPUs with these CUDA names. Raises RunFailed."""
    if not names:
        return []
    shared = [gpus.DEVICES / name for name in _SHARED_DEVICES]
    return [*map(_find_device, names), *filter(Path.exists, shared)]


def _find_device(name: str) -> Path:
    """The device with this index in the order of the PCI bus, or with this start of a UUID."""
    index = 0
    for file in sorted(DRIVER.glob("*/information")):
        # Each line is a field, such as "Device Minor: 0".
        fields = dict(re.findall(r"(?m)^([^:\n]+):[ \t]*(\S+)", file.read_text()))
        device = gpus.DEVICES / f"nvidia{fields.get('Device Minor')}"
        if not device.exists():
            continue
        matches_uuid = name.startswith("GPU-") and fields.get("GPU UUID", "").startswith(name)
        if matches_uuid or name == str(index):
            return device
        index += 1
    raise RunFailed("crashed", f"expected the index or UUID of one of {index} GPUs, got {name!r}")
