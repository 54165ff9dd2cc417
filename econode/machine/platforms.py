"""This machine's processor and C library, which decide the compiled code that it can run."""

import os
import platform
import re
from contextlib import suppress

Glibc = tuple[int, int]
MACHINE = {"arm64": "aarch64"}.get(platform.machine(), platform.machine())
GLIBC_MIN: Glibc = (2, 28)
"""Every seller has this version. A function's wheels are chosen for it, so that all machines
choose the same wheels."""
ELF_MAGIC = b"\x7fELF"
PROGRAM_MAGIC = (ELF_MAGIC, b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe")
"""The first bytes of compiled code, on Linux and on macOS."""
GLIBC_SYMBOL_VERSION = re.compile(rb"\0GLIBC_2\.([0-9]{1,3})")


def read_glibc() -> Glibc:
    """The version of this machine's glibc; (0, 0) if it has none."""
    with suppress(ValueError, OSError, IndexError):
        description = os.confstr("CS_GNU_LIBC_VERSION") or ""  # such as "glibc 2.36"
        major, minor = description.split()[1].split(".")[:2]
        return int(major), int(minor)
    return 0, 0
