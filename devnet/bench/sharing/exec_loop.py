"""Measures the daily loop beside ssh: from an edit to its result, a key's echo, and a port."""

import os
import select
import socket
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from devnet.bench.report import FigureRecorder
from devnet.bench.sharing.exec_ways import Way
from node.problem import Problem

_FILES = 500
_EDITS_PER_ROUND = 9
_STEPS_PER_ROUND = 50
_KEYS_PER_ROUND = 30
_KEY_PAUSE_SECONDS = 0.05
_FIRST_PORT = 6006
_PORT_BYTES = 50_000_000
_TIMEOUT_SECONDS = 60.0
_READY = b"[ready]"
_SERVER = f"""
import os, socket, sys
data = os.urandom({_PORT_BYTES})
server = socket.create_server(("127.0.0.1", int(sys.argv[1])))
server.settimeout({_TIMEOUT_SECONDS})
os.write(1, {_READY!r})
with server.accept()[0] as connection:
    connection.sendall(data)
    connection.shutdown(socket.SHUT_WR)
    connection.recv(1)
"""


def compare_edits(
    recorder: FigureRecorder, top: Path, ways: Sequence[Way], rounds: int, line: str
) -> None:
    project = top / "edited"
    project.mkdir()
    for number in range(_FILES):
        (project / f"{number}.txt").write_text(os.urandom(2_000).hex())
    for way in ways:
        way.run(project)
    seconds: dict[Way, list[float]] = {way: [] for way in ways}
    for number, way in enumerate([*ways] * rounds * _EDITS_PER_ROUND):
        seconds[way].append(_time_edit(way, project, number))
    _record(recorder, f"an edit to its result, {line}", "s", seconds)
    steps = {way: _time_steps(way, project, rounds * _STEPS_PER_ROUND) for way in ways}
    _record(recorder, f"a trivial step, {line}", "ms", steps)


def _time_steps(way: Way, project: Path, count: int) -> list[float]:
    milliseconds = []
    with way.open_steps(project) as run_step:
        run_step()  # the first one waits for the container
        for _ in range(count):
            began_s = time.monotonic()
            run_step()
            milliseconds.append(1_000 * (time.monotonic() - began_s))
    return milliseconds


def compare_streams(recorder: FigureRecorder, top: Path, ways: Sequence[Way], rounds: int) -> None:
    project = top / "streams"
    project.mkdir()
    echoes = {way: _time_echoes(way, project, rounds * _KEYS_PER_ROUND) for way in ways}
    _record(recorder, "a key's echo", "ms", echoes)
    seconds: dict[Way, list[float]] = {way: [] for way in ways}
    for port, way in enumerate([*ways] * rounds, _FIRST_PORT):
        seconds[way].append(_time_download(way, project, port))
    _record(recorder, "50 MB through a port", "s", seconds)


def _record(recorder: FigureRecorder, title: str, unit: str, times: dict[Way, list[float]]) -> None:
    ours, theirs = [recorder.add(f"{title}: {way.name}", unit, times[way]) for way in times]
    recorder.add(f"{title}: ratio", "times", [ours / theirs])


def _time_edit(way: Way, project: Path, number: int) -> float:
    text = "edit" + "." * number  # rsync misses a change of equal size within one second
    result = project / f"result-{number}.txt"
    (project / "0.txt").write_text(text)
    began_s = time.monotonic()
    way.run(project, ["cp", "0.txt", result.name])
    elapsed_s = time.monotonic() - began_s
    if not result.exists() or result.read_text() != text:
        raise Problem("bench", f"the result did not come home by {way.name}")
    return elapsed_s


def _time_echoes(way: Way, project: Path, count: int) -> list[float]:
    with open_echo(way, project) as time_echo:
        return [time_echo() for _ in range(count)]


@contextmanager
def open_echo(way: Way, project: Path) -> Iterator[Callable[[], float]]:
    """Yield a function that gives the milliseconds until a program at the partner returns a key."""
    argv = ["sh", "-c", f"stty raw -echo; echo '{_READY.decode()}'; exec cat"]

    def time_echo() -> float:
        time.sleep(_KEY_PAUSE_SECONDS)
        began_s = time.monotonic()
        os.write(terminal, b"x")
        _read_until(terminal, b"x")
        return 1_000 * (time.monotonic() - began_s)

    with _start_on_terminal(way, project, argv, ["-t"]) as terminal:
        yield time_echo


def _time_download(way: Way, project: Path, port: int) -> float:
    argv = ["python3", "-ISc", _SERVER, str(port)]
    with _start_on_terminal(way, project, argv, way.list_port_options(port)):
        began_s = time.monotonic()
        with socket.create_connection(("127.0.0.1", port), _TIMEOUT_SECONDS) as connection:
            size = sum(map(len, iter(lambda: connection.recv(1 << 20), b"")))
        if size != _PORT_BYTES:
            raise Problem("bench", f"expected {_PORT_BYTES} bytes by {way.name}, got {size}")
        return time.monotonic() - began_s


@contextmanager
def _start_on_terminal(
    way: Way, project: Path, argv: Sequence[str], options: Sequence[str]
) -> Iterator[int]:
    """Yield the user's end of the terminal, once the command is ready."""
    outer, inner = os.openpty()
    try:
        with way.start(project, argv, options, stdin=inner, stdout=inner, stderr=inner):
            _read_until(outer, _READY)
            yield outer
    finally:
        os.close(outer)
        os.close(inner)


def _read_until(terminal: int, expected: bytes) -> None:
    shown = b""
    while expected not in shown:
        if not select.select([terminal], [], [], _TIMEOUT_SECONDS)[0]:
            raise Problem("bench", f"expected {expected!r} on the terminal, got {shown[-500:]!r}")
        shown += os.read(terminal, 65_536)
