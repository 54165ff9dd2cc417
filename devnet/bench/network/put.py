"""Times storing a large file in a node and reading it back, against `cp` and `sha256sum`."""

import filecmp
import os
import random
import subprocess
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from devnet.bench.jobs.lab import open_lab
from devnet.bench.report import BenchReport, FigureRecorder
from node.problem import Problem

_OWNER = "owner"
_PLAIN = "cp and sha256sum"
_PUT = "econode file put"


def measure_put(megabytes: int, repetitions: int, directory: Path | None) -> BenchReport:
    """Run the benchmark. Raises Problem if the node does not start, or returns other bytes."""
    recorder = FigureRecorder("put", {"megabytes": megabytes, "repetitions": repetitions})
    seconds = defaultdict[str, list[float]](list)

    @contextmanager
    def timed(name: str) -> Iterator[None]:
        began_s = time.monotonic()
        yield
        seconds[name].append(time.monotonic() - began_s)

    with open_lab([_OWNER, "partner"], directory) as lab:
        path = lab.folder / "large.bin"
        copy = lab.folder / "copy.bin"
        draw = random.Random(0)
        with path.open("wb") as opened:
            opened.writelines(draw.randbytes(1_000_000) for _ in range(megabytes))
            os.fsync(opened.fileno())
        for _ in range(repetitions):
            with timed(_PLAIN):
                subprocess.run(["cp", path, copy], check=True)
                subprocess.run(["sha256sum", copy], check=True, stdout=subprocess.DEVNULL)
            copy.unlink()
            with timed(_PUT):
                name = lab.type(_OWNER, "file", "put", str(path))["id"]
            with timed("econode file get"):
                lab.type(_OWNER, "file", "get", name, str(copy))
            if not filecmp.cmp(path, copy, shallow=False):
                raise Problem("bench-put", "the node gave back other bytes than were put")
            copy.unlink()
            lab.type(_OWNER, "file", "remove", name)
    for name, values in seconds.items():
        recorder.add(name, "s", values)
    pairs = zip(seconds[_PUT], seconds[_PLAIN], strict=True)
    recorder.add(f"put, of the time of {_PLAIN}", "%", [100 * put / plain for put, plain in pairs])
    return recorder.finish()
