"""Makes Python report a MacBook. The kernel stays Linux.

`python -m devnet.like_a_mac MODULE ...` runs a module that way.
"""

import os
import platform
import runpy
import sys
import sysconfig
from importlib import import_module
from pathlib import Path

_PATH_FILE = (
    "import platform, sys, sysconfig; sysconfig.get_config_vars();"
    " sys.platform = 'darwin'; platform.machine = lambda: 'arm64'\n"
)
_LINUX_CALLS = ("sched_getaffinity", "sched_setaffinity", "posix_fadvise", "memfd_create")


def disguise_environment(prefix: Path) -> None:
    """Let a virtual environment's Python report a Mac. Debian's would ignore a sitecustomize."""
    for site in prefix.glob("lib/python3*/site-packages"):
        (site / "like_a_mac.pth").write_text(_PATH_FILE)


def _disguise_process() -> None:
    sysconfig.get_config_vars()
    for name in ("urllib.request", "ctypes.util"):  # they would load libraries of macOS
        import_module(name)
    vars(sys).update(platform="darwin")
    vars(platform).update(machine=lambda: "arm64", system=lambda: "Darwin")
    for name in _LINUX_CALLS:
        vars(os).pop(name, None)


if __name__ == "__main__":
    _disguise_process()
    del sys.argv[0]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
