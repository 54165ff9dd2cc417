"""Writes conda channels into local folders, for benchmarks and tests without a network."""

import hashlib
import io
import json
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any


def publish(
    channel: Path,
    name: str,
    version: str,
    files: Mapping[str, bytes],
    subdir: str = "noarch",
    depends: Sequence[str] = (),
) -> dict[str, Any]:
    """Add a package of executable `files` to a channel. Returns its record for `conda-meta`."""
    record = {
        "name": name,
        "version": version,
        "build": "0",
        "build_number": 0,
        "subdir": subdir,
        "depends": depends,
    }
    info = {"info/index.json": json.dumps(record).encode(), "info/files": "\n".join(files).encode()}
    for folder in (channel / "noarch", channel / subdir):  # a solver demands the first
        if not folder.exists():
            folder.mkdir(parents=True)
            (folder / "repodata.json").write_text('{"packages": {}}')
    path = channel / subdir / f"{name}-{version}-0.tar.bz2"
    with tarfile.open(path, "w:bz2") as archive:
        for file, content in {**info, **files}.items():
            member = tarfile.TarInfo(file)
            member.size = len(content)
            member.mode = 0o755
            archive.addfile(member, io.BytesIO(content))
    record["sha256"] = hashlib.sha256(path.read_bytes()).hexdigest()
    index = json.loads(path.with_name("repodata.json").read_text())
    index["packages"][path.name] = record
    path.with_name("repodata.json").write_text(json.dumps(index))
    return record | {"url": path.as_uri()}
