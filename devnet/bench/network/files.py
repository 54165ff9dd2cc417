"""Times a large file's transfer between real nodes over a throttled link, against plain TCP.

It runs in a network namespace of its own, whose loopback is the link that all four nodes share.

Three nodes fetch the file in turn: from one holder, from two, and from three of which one is killed
halfway and one has a damaged copy.
"""

import os
import random
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median

from devnet.bench.isolation import measure_isolated
from devnet.bench.jobs.lab import Lab, open_lab
from devnet.bench.report import BenchReport, FigureRecorder
from econode.formats.file_list import NamedFile
from econode.machine.process_stat import TICKS_PER_S, read_stat

_NAMES = ("source", "liar", "killed", "last")
_MB = 1_000_000


def measure_files(megabytes: int, mbit: int, directory: Path | None) -> BenchReport:
    """Run the benchmark. Raises Problem if `unshare`, `ip` or `tc` is missing or not allowed."""
    folder = str(directory or tempfile.gettempdir())
    return measure_isolated("bench-files", _measure, megabytes, mbit, folder)


def _measure(megabytes: int, mbit: int, directory: str) -> BenchReport:
    recorder = FigureRecorder("files", {"megabytes": megabytes, "mbit": mbit})
    with open_lab(_NAMES, Path(directory)) as lab:
        path = lab.folder / "shared.bin"
        draw = random.Random(0)
        with path.open("wb") as opened:
            opened.writelines(draw.randbytes(_MB) for _ in range(megabytes))
        memory = {name: _read_peak_mb(lab, name) for name in _NAMES}
        with lab.connect() as node:
            file = node.files.put(path)
        shape = f"tc qdisc add dev lo root tbf rate {mbit}mbit burst 256kb latency 400ms"
        subprocess.run(shape.split(), check=True)
        _compare(lab, file, path, recorder)
        more = [_read_peak_mb(lab, name) - memory[name] for name in _NAMES if name != "killed"]
        recorder.add("more memory, at most", "MB", [max(more)])
    return recorder.finish()


def _compare(lab: Lab, file: NamedFile, path: Path, recorder: FigureRecorder) -> None:
    plain_s = _copy(path)
    recorder.add("plain TCP copy", "Mbit/s", [8 * file.size / _MB / plain_s])
    began = {name: _read_cpu_s(lab, name) for name in _NAMES[:2]}
    seconds, once = _fetch(lab, "liar", file, lambda: None)
    recorder.add("one holder, of the copy's speed", "%", [100 * plain_s / seconds])
    for name, role in zip(began, ("sender", "receiver"), strict=True):
        cpu_s = (_read_cpu_s(lab, name) - began[name]) * 100 * _MB / file.size
        recorder.add(f"CPU of the {role} for 100 MB", "s", [cpu_s])
    delays: list[float] = []

    def order() -> None:
        with lab.connect() as node:
            for _ in range(5):
                began_s = time.monotonic()
                body = {"payments": [{"to": lab.peer_ids["last"], "amount": 1}]}
                node.ask("POST", "/v1/payments", body=body)
                delays.append(1_000 * (time.monotonic() - began_s))

    seconds, twice = _fetch(lab, "killed", file, order)
    recorder.add("two holders, of the copy's speed", "%", [100 * plain_s / seconds])
    recorder.add("a payment meanwhile", "ms", [median(delays)])
    stored = lab.folder / "liar" / "files" / f"{file.root.hex()}-{file.size}"
    stored.chmod(0o600)
    os.truncate(stored, file.size // 2)
    os.truncate(stored, file.size)
    seconds, thrice = _fetch(lab, "last", file, lab.nodes["killed"].kill)
    recorder.add("one holder killed, one lying", "%", [100 * plain_s / seconds])
    recorder.add("received, of the file's size", "%", [100 * x for x in (once, twice, thrice)])


def _fetch(
    lab: Lab, name: str, file: NamedFile, halfway: Callable[[], None]
) -> tuple[float, float]:
    """Have the node `name` fetch the file, and call `halfway` when half of it has arrived.

    Returns the seconds taken, and the bytes received as a multiple of the file's size.
    """
    body = {"root": file.root.hex(), "size_bytes": file.size}
    ended = list[float]()
    with lab.connect(name) as node:

        def fetch() -> None:
            while not node.ask("POST", "/v1/files/fetches", body=body)["whole"]:
                continue
            ended.append(time.monotonic())

        thread = threading.Thread(target=fetch)
        began_s = time.monotonic()
        thread.start()
        while thread.is_alive() and node.ask("GET", "/v1/files")["received_bytes"] < file.size / 2:
            thread.join(0.25)
        halfway()
        thread.join()
        return ended[0] - began_s, node.ask("GET", "/v1/files")["received_bytes"] / file.size


def _copy(path: Path) -> float:
    with socket.create_server(("127.0.0.1", 0)) as server, path.open("rb") as file:

        def send() -> None:
            with socket.create_connection(server.getsockname()) as sender:
                sender.sendfile(file)

        thread = threading.Thread(target=send)
        began_s = time.monotonic()
        thread.start()
        with server.accept()[0] as receiver:
            while receiver.recv(1 << 20):
                continue
        thread.join()
        return time.monotonic() - began_s


def _read_cpu_s(lab: Lab, name: str) -> float:
    return read_stat(f"/proc/{lab.nodes[name].pid}").own_ticks / TICKS_PER_S


def _read_peak_mb(lab: Lab, name: str) -> float:
    status = Path(f"/proc/{lab.nodes[name].pid}/status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) * 1024 / _MB
