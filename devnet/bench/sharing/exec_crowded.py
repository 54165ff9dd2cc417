"""Measures a key's echo and a chat's first token, while a large file goes to the same partner."""

import subprocess
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

from devnet.bench.jobs.night import ANN, BOB
from devnet.bench.models.calls import time_first_token
from devnet.bench.models.model_servers import choose_model_command, open_model, sell_model
from devnet.bench.report import FigureRecorder
from devnet.bench.sharing.exec_bulk import write_random
from devnet.bench.sharing.exec_loop import open_echo
from devnet.bench.sharing.exec_ways import Exec, Line, open_pair
from node.problem import Problem

_SAMPLES = 30
_SLOW_MEGABYTES, _FAST_MEGABYTES = 200, 2_000
"""Files that are under way for longer than the samples take."""
_ARRIVED_BYTES = 8 << 20
_POLL_SECONDS = 0.1


def measure_crowded(
    recorder: FigureRecorder, directory: Path | None, line: Line | None, title: str
) -> None:
    with open_pair(directory, line) as (top, site, night), ExitStack() as stack:
        with site.enter(BOB):
            model = stack.enter_context(open_model(choose_model_command(is_real=False), top))
        stack.enter_context(site.enter(ANN))
        client = stack.enter_context(sell_model(night.lab, BOB, model).connect())
        for name in ("small", "large"):
            (top / name).mkdir()
        write_random(top / "large/in.dat", _SLOW_MEGABYTES if line else _FAST_MEGABYTES)
        probes: dict[str, Callable[[], float]] = {
            "a key's echo": stack.enter_context(open_echo(Exec(top), top / "small")),
            "a chat's first token": partial(time_first_token, client),
        }
        _sample(recorder, probes, f"{title}, alone")
        enough_bytes = _count_bytes(top / BOB) + _ARRIVED_BYTES
        silent = dict.fromkeys(("stdin", "stderr"), subprocess.DEVNULL)
        with Exec(top).start(top / "large", ["true"], [], **silent) as upload:
            while upload.poll() is None and _count_bytes(top / BOB) < enough_bytes:
                time.sleep(_POLL_SECONDS)
            _sample(recorder, probes, f"{title}, during an upload")
            if upload.poll() is not None:
                raise Problem("bench", f"the upload has ended early, with code {upload.returncode}")


def _sample(
    recorder: FigureRecorder, probes: Mapping[str, Callable[[], float]], title: str
) -> None:
    rounds = [{name: probe() for name, probe in probes.items()} for _ in range(_SAMPLES)]
    for name in probes:
        recorder.add(f"{name}, {title}", "ms", [times[name] for times in rounds])


def _count_bytes(home: Path) -> int:
    with suppress(FileNotFoundError):  # a container has just ended
        return sum(path.lstat().st_size for path in (home / "commands").rglob("*"))
    return 0
