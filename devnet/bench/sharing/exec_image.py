"""Measures how much later a command starts in an image of 1 GB than without one."""

import hashlib
import io
import json
import os
import re
import subprocess
import tarfile
import time
from pathlib import Path

from devnet.bench.report import FigureRecorder
from devnet.bench.sharing.exec_ways import Exec
from econode.machine.platforms import MACHINE

_FILES = 30_000
_FILE_BYTES = 10**9 // _FILES
_PROGRAM = "/bin/true"


def compare_starts(recorder: FigureRecorder, top: Path, rounds: int) -> None:
    (project := top / "in-image").mkdir()
    options = ["--image", str(write_archive(top))]
    way = Exec(top)

    def run(*more: str) -> float:
        began_s = time.monotonic()
        way.run(project, [_PROGRAM], more)
        return time.monotonic() - began_s

    recorder.add("an image of 1 GB: the first run", "s", [run(*options)])
    os.sync()
    pairs = [(run(*options), run()) for _ in range(rounds)]
    recorder.add("an image of 1 GB: a later run", "s", [inside for inside, _ in pairs])
    recorder.add("a run without an image", "s", [plain for _, plain in pairs])
    write_archive(top)
    os.sync()
    began_s = time.monotonic()
    way.run_detached(project, [_PROGRAM], options)  # only a detached job needs every file
    recorder.add("an image of 1 GB: the first run, sent whole", "s", [time.monotonic() - began_s])


def _add_random_files(tar: tarfile.TarFile) -> None:
    libraries = re.findall(r"(/\S+) \(0x", subprocess.check_output(["ldd", _PROGRAM], text=True))
    for path in (_PROGRAM, *libraries):
        tar.add(path)
    for number in range(_FILES):
        _add(tar, f"usr/share/{number // 100}/{number}", os.urandom(_FILE_BYTES))


def write_archive(top: Path, root: Path | None = None) -> Path:
    """An archive like that of `docker save`: of `root`, or of one program and many random files."""
    with tarfile.open(layer := top / "layer.tar", "w", dereference=root is None) as tar:
        if root is None:
            _add_random_files(tar)
        else:
            tar.add(root, ".")
    with layer.open("rb") as file:
        layers = {"diff_ids": [f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}"]}
    with tarfile.open(archive := top / "image.tar", "w") as tar:
        tar.add(layer, "layer")
        configuration = {"os": "linux", "architecture": MACHINE, "rootfs": layers}
        _add(tar, "config", json.dumps(configuration).encode())
        _add(tar, "manifest.json", b'[{"Config": "config", "Layers": ["layer"]}]')
    layer.unlink()
    return archive


def _add(tar: tarfile.TarFile, name: str, content: bytes) -> None:
    header = tarfile.TarInfo(name)
    header.size = len(content)
    tar.addfile(header, io.BytesIO(content))
