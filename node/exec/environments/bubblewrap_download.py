"""Brings conda-forge's bubblewrap into this installation, if the system has none.

`make setup` and `install.sh` run this module. It needs no root, and its failure is only a note:
a node without bubblewrap still buys, and runs functions.
"""

import io
import os
import platform
import shutil
import sys
import tarfile
import tempfile
import zipfile
from pathlib import Path
from typing import NamedTuple

import zstandard

from econode.exec.environments.conda.conda_solving import find_channel
from econode.exec.environments.description import DEFAULT_CHANNEL
from node.exec.environments.download_tool import DownloadFailed, download
from node.sandbox.containers.bubblewrap_path import INSTALL_REMEDY, OWN_PREFIX, find_bubblewrap


class _Pin(NamedTuple):
    """The one file that is needed of a conda package, and its place below the prefix."""

    archive: str
    sha256: str
    member: str
    target: str


_PINS = {
    "x86_64": (
        _Pin(
            "linux-64/bubblewrap-0.11.1-h008f793_0.conda",
            "63cba44b69dc6c5685d393b9a9354c775519f9dc5cbf3429e1c5a31350479133",
            "bin/bwrap",
            "bin/bwrap",
        ),
        # bwrap links only to this library and to glibc, and finds it by a relative path.
        _Pin(
            "linux-64/libcap-2.77-hd0affe5_1.conda",
            "37c41b1024d0c75da76822e3c079aabaf121618a32fe05e53a897b35a88008fc",
            "lib/libcap.so.2.77",
            "lib/libcap.so.2",
        ),
    )
}
_TIMEOUT_SECONDS = 20


def _install(prefix: Path) -> None:
    """Create `prefix`, whole or not at all. Raises DownloadFailed or OSError."""
    if (pins := _PINS.get(platform.machine())) is None:
        raise DownloadFailed(f"no build is pinned for {platform.machine()}")
    channel = find_channel(DEFAULT_CHANNEL)
    prefix.parent.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=prefix.parent) as scratch:
        staged = Path(scratch, prefix.name)
        for pin in pins:
            archive = os.path.join(scratch, os.path.basename(pin.archive))
            download(f"{channel}/{pin.archive}", archive, pin.sha256, _TIMEOUT_SECONDS)
            target = staged / pin.target
            target.parent.mkdir(parents=True)
            target.write_bytes(_read_member(archive, pin.member))
        for path in (staged, *staged.rglob("*")):
            path.chmod(0o755)  # a root node starts bwrap as the user nobody
        shutil.rmtree(prefix, ignore_errors=True)  # a copy that no longer runs
        staged.rename(prefix)


def _read_member(archive: str, name: str) -> bytes:
    """One file of a conda package, which is a zip file around a compressed tar file."""
    with zipfile.ZipFile(archive) as package:
        compressed = package.read(f"pkg-{Path(archive).stem}.tar.zst")
    content = zstandard.ZstdDecompressor().stream_reader(compressed).readall()
    with tarfile.open(fileobj=io.BytesIO(content)) as files:
        member = files.extractfile(name)
        assert member is not None, "the pinned hash fixes the archive's content"
        return member.read()


def main() -> None:
    if sys.platform != "linux" or find_bubblewrap():
        return
    sys.stderr.write("setup: this system has no bubblewrap, so conda-forge's is downloaded\n")
    try:
        _install(OWN_PREFIX)
    except (DownloadFailed, OSError) as error:
        sys.stderr.write(
            f"setup: note: {error}. Econode works, but this machine cannot run commands for others."
            f" For that, repeat the set-up later, or {INSTALL_REMEDY}\n"
        )


if __name__ == "__main__":
    main()
