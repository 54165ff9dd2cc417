"""Lets installers in a workspace remove the console scripts of the environment's packages.

Wheels are unpacked with `--target`, so a package's RECORD names a script as `bin/NAME` in the site
folder. The script that runs is a copy in the prefix's `bin`, which an uninstall would leave behind.
"""

import os
import re
from contextlib import suppress
from pathlib import Path

from node.sandbox import folders
from node.sandbox.containers.mount_points import chown_to_container
from node.sandbox.containers.spec import OverlayLayer

_RECORD_BYTES_MAX = 16 << 20
_SCRIPT = re.compile(rb"^bin/([^/,\r\n]+),", re.MULTILINE)


def add_to_layer(layer: OverlayLayer) -> None:
    """Put RECORDs that name both copies into an unused layer. Blocks; raises OSError.

    A conda package's code may have written the environment, so no link in it is followed.
    """
    prefix = layer.mount.source
    for site in prefix.glob("lib/python3*/site-packages"):
        for info in site.glob("*.dist-info") if os.path.isdir(site / "bin") else ():
            parts = [*info.relative_to(prefix).parts, "RECORD"]
            record = _read_record(prefix, parts)
            if names := _SCRIPT.findall(record):
                lines = [record.rstrip(), *(b"../../../bin/%s,," % name for name in names), b""]
                _write(layer.upper, parts, b"\n".join(lines))


def _read_record(prefix: Path, parts: list[str]) -> bytes:
    """Empty if the file is missing, behind a link, or too large."""
    with suppress(OSError), open(folders.open_regular(prefix, parts), "rb") as file:
        if os.fstat(file.fileno()).st_size <= _RECORD_BYTES_MAX:
            return file.read()
    return b""


def _write(upper: Path, parts: list[str], content: bytes) -> None:
    path = upper.joinpath(*parts)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    chown_to_container(path)
