"""What the capability `native` promises, and the settings that make its numbers equal."""

from econode.environments import CAPABILITY_VERSION
from econode.function_call import CAPABILITY
from econode.package_index import MACHINE, PYTHON

NAME, VERSION = CAPABILITY, CAPABILITY_VERSION
TARGET = "node.native.child:serve"
"""Marks the capability in config.toml. The executor never calls it in an ordinary worker."""
PROCESSOR_FLAGS = {"x86_64": ("avx2", "fma")}.get(MACHINE, ())

_KERNELS = {
    "x86_64": {
        "OPENBLAS_CORETYPE": "Haswell",
        "ARROW_USER_SIMD_LEVEL": "AVX2",
        # numpy 2.4 renamed the features, and each version skips the names that it does not know.
        "NPY_DISABLE_CPU_FEATURES": "X86_V4,AVX512_ICL,AVX512_SPR,AVX512F,AVX512CD,AVX512_SKX,"
        "AVX512_CLX,AVX512_CNL",
    },
    "aarch64": {"OPENBLAS_CORETYPE": "ARMV8", "NPY_DISABLE_CPU_FEATURES": "SVE"},
}
NUMERIC_PROFILE = {
    "PYTHONHASHSEED": "0",
    "OMP_NUM_THREADS": "1",
    "OPENBLAS_NUM_THREADS": "1",
    "MKL_NUM_THREADS": "1",
    "TZ": "UTC",
    "LANG": "C.UTF-8",
    **_KERNELS.get(MACHINE, {}),
}
"""Environment variables of each run. A change needs a new `CAPABILITY_VERSION`."""

SPECIFICATION = f"""\
{NAME} {VERSION}. Input: a list of files (a lock of wheels, a pickled function, the files that it
reads) and its pickled arguments. Output: the files that it returned, and its value or exception.
The function runs in one process of CPython {PYTHON} on {MACHINE}, without a network.
Numeric profile: {" ".join(f"{key}={value}" for key, value in sorted(NUMERIC_PROFILE.items()))}
"""
