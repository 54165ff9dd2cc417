"""Tells whether an environment's packages are built for a newer CUDA than a seller's driver runs.

Such packages install and import well. They then find no GPU, and most programs use the CPU.
"""

import re
from collections.abc import Iterator

from econode.exec.environments.description import Description, decode_description

_SIGNS = re.compile(
    r"nvidia-cuda-runtime-cu(\d+) .*|nvidia-cuda-runtime (\d+)\..*|torch \S+\+cu(\d+)\d"
    r"|cupy-cuda(\d+)x .*|jax-cuda(\d+)-plugin .*|cuda-version (\d+)\b.*"
)
"""Matches a package's name and version, and captures the major version of CUDA that it needs."""


def explain_cuda_mismatch(description: bytes, driver: tuple[int, int]) -> str | None:
    """A driver runs every build with its own major version of CUDA, or an older one."""
    for package in _list_packages(decode_description(description)) if description else ():
        matched = _SIGNS.fullmatch(package)
        if matched and (needed := int(matched[matched.lastindex or 0])) > driver[0]:
            return (
                f"its GPU driver runs CUDA up to {driver[0]}.{driver[1]},"
                f" but your {package} is built for CUDA {needed}"
            )
    return None


def _list_packages(environment: Description) -> Iterator[str]:
    if lock := environment.read_lock():
        yield from (f"{package.name} {package.version}" for package in lock.packages)
    yield from (f"{package.name} {package.version}" for package in environment.conda)
