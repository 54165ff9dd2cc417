"""The numeric profile: environment variables that make numeric libraries give equal results on
different processors.

A seller's result is checked by running the same function on another machine, so both machines must
round floats in the same way.
"""

from pathlib import Path

from econode.machine.package_index import MACHINE

CPU_INFO = Path("/proc/cpuinfo")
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
POOL_SIZES = ("POLARS_MAX_THREADS", "RAYON_NUM_THREADS", "NUMBA_NUM_THREADS", "SLURM_CPUS_ON_NODE")
"""The variables that set the sizes of thread pools, which decide the order in which floats are
summed. Slurm's variable is here because it is the only one that DuckDB reads. A sandbox sets them
all to the number of cores that its task needs."""
NUMERIC_PROFILE = {
    "PYTHONHASHSEED": "0",
    "OMP_NUM_THREADS": "1",
    "OPENBLAS_NUM_THREADS": "1",
    "MKL_NUM_THREADS": "1",
    **dict.fromkeys(POOL_SIZES, "1"),
    "TZ": "UTC",
    "LANG": "C.UTF-8",
    **_KERNELS.get(MACHINE, {}),
}
"""The environment variables of each run. A change here needs a new `CAPABILITY_VERSION` (see
`environments.py`)."""


def read_processor_flags() -> set[str]:
    return set(CPU_INFO.read_text().split()) if CPU_INFO.exists() else set()


def list_missing_flags() -> list[str]:
    """List the instruction sets that the profile needs and this processor lacks."""
    flags = read_processor_flags()
    return [flag.upper() for flag in PROCESSOR_FLAGS if flag not in flags]
