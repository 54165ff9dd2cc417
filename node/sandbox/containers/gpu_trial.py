"""A script that runs one CUDA kernel and checks its result; `nvidia-smi` passes where CUDA fails.

It runs inside a container, and needs only the standard library and NVIDIA's driver. It prints the
card's free bytes.
"""

import ctypes
import sys

FULL_EXIT_CODE = 3
_OUT_OF_MEMORY = 2
_EXPECTED = 42
_KERNEL = b"""
.version 6.0
.target sm_50
.address_size 64
.visible .entry fill(.param .u64 target) {
    .reg .u64 address;
    .reg .u32 value;
    ld.param.u64 address, [target];
    cvta.to.global.u64 address, address;
    mov.u32 value, 42;
    st.global.u32 [address], value;
    ret;
}
"""


def _run_kernel() -> int:
    driver = ctypes.CDLL("libcuda.so.1")

    def call(name: str, *arguments: object) -> None:
        code = getattr(driver, name)(*arguments)
        if code == _OUT_OF_MEMORY:
            sys.exit(FULL_EXIT_CODE)
        if code:
            sys.exit(f"{name} failed with the CUDA error {code}")

    device = ctypes.c_int()
    result = ctypes.c_int()
    memory = ctypes.c_uint64()
    context = ctypes.c_void_p()
    module = ctypes.c_void_p()
    function = ctypes.c_void_p()
    size = ctypes.c_size_t(ctypes.sizeof(result))
    call("cuInit", 0)
    call("cuDeviceGet", ctypes.byref(device), 0)
    call("cuCtxCreate_v2", ctypes.byref(context), 0, device)
    call("cuModuleLoadData", ctypes.byref(module), _KERNEL)
    call("cuModuleGetFunction", ctypes.byref(function), module, b"fill")
    call("cuMemAlloc_v2", ctypes.byref(memory), size)
    parameters = (ctypes.c_void_p * 1)(ctypes.addressof(memory))
    grid = block = (1, 1, 1)
    shared_bytes = 0
    call("cuLaunchKernel", function, *grid, *block, shared_bytes, None, parameters, None)
    call("cuMemcpyDtoH_v2", ctypes.byref(result), memory, size)
    if hasattr(driver, "cuMemGetInfo_v2"):
        free, total = ctypes.c_size_t(), ctypes.c_size_t()
        call("cuMemGetInfo_v2", ctypes.byref(free), ctypes.byref(total))
        sys.stdout.write(f"{free.value}\n")
    return result.value


if __name__ == "__main__" and (actual := _run_kernel()) != _EXPECTED:
    sys.exit(f"expected {_EXPECTED} from the GPU, got {actual}")
