"""Describes this machine's processor: for conda's solver, and for the checks of commands."""

import hashlib
import re
from functools import cache

from econode.machine.numeric_profile import CPU_INFO, read_processor_flags
from econode.machine.platforms import MACHINE

_LEVELS = {
    "x86_64_v2": "cx16 lahf_lm popcnt sse4_1 sse4_2 ssse3",
    "x86_64_v3": "abm avx avx2 bmi1 bmi2 f16c fma movbe xsave",
    "x86_64_v4": "avx512bw avx512cd avx512dq avx512f avx512vl",
}
"""The flags that each level of the x86-64 ABI adds to the one before it."""


@cache
def name_microarchitecture() -> str:
    flags = read_processor_flags()
    name = MACHINE
    for level, needed in _LEVELS.items():
        if not flags.issuperset(needed.split()):
            break
        name = level
    return name


@cache
def digest_features() -> bytes:
    """Equal for two machines whose processors have the same instructions."""
    lists = re.findall(r"^(?:flags|Features)\s*:(.*)", CPU_INFO.read_text(), re.MULTILINE)
    return hashlib.sha256(
        " ".join([MACHINE, *sorted({*" ".join(lists).split()})]).encode()
    ).digest()
