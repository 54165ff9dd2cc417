"""`econode bench transfers`: an Executor's large values on shaped lines, each beside a control."""

import os
import random
import socket
import statistics
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir, closing, contextmanager
from pathlib import Path

import econode
from devnet.bench.jobs.lab import Lab
from devnet.bench.jobs.owners import BenchOwners
from devnet.bench.jobs.sites import Routers, open_routers
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.bench.sharing.exec_figures import make_rows
from node.problem import Problem

_BUYER = "ann"
_SELLERS = "bob", "cy", "di"
_FAR_BYTES = 30_000_000
_TEXT_BYTES = 10_000_000
_SHARED_BYTES = 20_000_000
_FEW_FILES = 50
_MANY_FILES = 50_000
_TCP_PORT = 4_800
_TIMEOUT_S = 300.0
_IDLE_S = 1.0
"""The pause before each transfer, so that none profits from the TCP window of the last one."""


class _Bench:
    def __init__(self, rounds: int, directory: Path | None) -> None:
        self.rounds = range(rounds)
        self.directory = directory
        self.figures = defaultdict[tuple[str, str], list[float]](list)

    @contextmanager
    def time(self, name: str) -> Iterator[None]:
        time.sleep(_IDLE_S)
        began_s = time.monotonic()
        yield
        self.figures[name, "s"].append(time.monotonic() - began_s)

    @contextmanager
    def open_pool(
        self, sellers: Sequence[str], lines: Mapping[str, tuple[float, float]], **settings: str
    ) -> Iterator[tuple[econode.Executor, Routers]]:
        """Start a buyer and sellers with one worker each. The block runs on the buyer's machine."""
        names = _BUYER, *sellers
        with (
            tempfile.TemporaryDirectory(prefix="econode-transfers-", dir=self.directory) as name,
            open_routers(names, names, Path(name).resolve(), lines) as site,
        ):
            owners = BenchOwners(Path(name).resolve(), names, site)
            with closing(owners.lab) as lab:
                lab.environment |= {"ECONODE_AGENT_WORKERS": "1", **settings}
                owners.switch_on(_BUYER, "--no-share")
                lab.wait_trading(_BUYER)
                for seller in sellers:
                    owners.join(seller, owners.invite(_BUYER))
                for seller in sellers:
                    lab.wait_offer(_BUYER, "native", lab.type(seller, "id")["peer_id"])
                with (
                    site.enter(_BUYER),
                    econode.Executor(node=lab.connect(_BUYER), local=0, checks="none") as pool,
                ):
                    yield pool, site


def _measure_far(bench: _Bench) -> None:
    with bench.open_pool(_SELLERS[:1], {_BUYER: (100, 100)}) as (pool, site):
        site.internet.forward(_SELLERS[0], _TCP_PORT)
        for _ in bench.rounds:
            _time_tcp(bench, site)
            data = os.urandom(_FAR_BYTES)
            pool.submit(len, b"").result(_TIMEOUT_S)  # starts the function's sandbox
            with bench.time("30 MB: an argument"):
                pool.submit(len, data).result(_TIMEOUT_S)
            pool.submit(os.urandom, 1).result(_TIMEOUT_S)
            with bench.time("30 MB: a result"):
                pool.submit(os.urandom, _FAR_BYTES).result(_TIMEOUT_S)


def _time_tcp(bench: _Bench, site: Routers) -> None:
    def drain(server: socket.socket) -> None:
        server.settimeout(_TIMEOUT_S)
        with server.accept()[0] as peer:
            while peer.recv(1 << 20):
                pass

    with site.enter(_SELLERS[0]):
        server = socket.create_server(("", _TCP_PORT))
    address = site.internet.addresses[_SELLERS[0]], _TCP_PORT
    with (
        server,
        ThreadPoolExecutor(1) as sink,
        socket.create_connection(address, _TIMEOUT_S) as peer,
    ):
        sink.submit(drain, server)
        with bench.time("30 MB: plain TCP"):
            peer.sendall(bytes(_FAR_BYTES))
            peer.shutdown(socket.SHUT_WR)
            peer.recv(1)


def _measure_text(bench: _Bench) -> None:
    lines = {_BUYER: (20, 40)}
    for way, setting in (("compressed", "true"), ("uncompressed", "false")):
        with bench.open_pool(_SELLERS[:1], lines, ECONODE_NETWORK_COMPRESS=setting) as (pool, _):
            for number in bench.rounds:
                text = make_rows(random.Random(number), _TEXT_BYTES)
                pool.submit(len, b"").result(_TIMEOUT_S)
                with bench.time(f"10 MB of CSV, {way}: an argument"):
                    shared = pool.share(text)
                    pool.submit(len, shared).result(_TIMEOUT_S)  # type: ignore[arg-type]
                pool.submit(bytes, 1).result(_TIMEOUT_S)
                with bench.time(f"10 MB of CSV, {way}: a result"):
                    pool.submit(bytes, shared).result(_TIMEOUT_S)  # type: ignore[arg-type]


def _measure_partners(bench: _Bench) -> None:
    lines = dict.fromkeys((_BUYER, *_SELLERS), (20, 20))
    for way, setting in (("swapping", "true"), ("not swapping", "false")):
        with bench.open_pool(_SELLERS, lines, ECONODE_NETWORK_SWAP_CHUNKS=setting) as (pool, site):
            list(pool.map(time.sleep, [1] * 4 * len(_SELLERS), timeout=_TIMEOUT_S))
            for _ in bench.rounds:
                copies = [os.urandom(_SHARED_BYTES)] * len(_SELLERS)
                sent = _count_bytes(site, _BUYER)[1]
                received = {seller: _count_bytes(site, seller)[0] for seller in _SELLERS}
                with bench.time(f"three partners, {way}"):
                    list(pool.map(len, copies, timeout=_TIMEOUT_S))
                for seller, before in received.items():
                    if _count_bytes(site, seller)[0] - before < _SHARED_BYTES:
                        raise Problem(
                            "bench", f"expected a call at each partner; {seller} got none"
                        )
                ratio = (_count_bytes(site, _BUYER)[1] - sent) / _SHARED_BYTES
                bench.figures[f"three partners, {way}: sent by the buyer", "copies"].append(ratio)


def _measure_offered(bench: _Bench) -> None:
    with (
        tempfile.TemporaryDirectory(prefix="econode-transfers-", dir=bench.directory) as name,
        closing(Lab(Path(name).resolve(), ("buyer", "seller"))) as lab,
    ):
        lab.pair()
        _time_reads(lab, _FEW_FILES)  # a new seller's results are checked more often
        for _ in bench.rounds:
            for count in (_FEW_FILES, _MANY_FILES):
                first, *later = _time_reads(lab, count)
                bench.figures[f"{count:,} offered files: the first call", "s"].append(first)
                median_ms = 1000 * statistics.median(later)
                bench.figures[f"{count:,} offered files: a later call", "ms"].append(median_ms)


def _time_reads(lab: Lab, count: int) -> list[float]:
    """Offer `count` new files, and time calls that each read one of them."""
    seconds = []
    with tempfile.TemporaryDirectory(dir=lab.folder) as folder, chdir(folder):
        paths = [Path(f"{number}.txt") for number in range(count)]
        for path in paths:
            path.write_text(os.urandom(8).hex())
        with econode.Executor(node=lab.connect("buyer"), local=0, files=".") as pool:
            for path in paths[:_FEW_FILES]:
                began_s = time.monotonic()
                pool.submit(Path.read_text, path).result(_TIMEOUT_S)
                seconds.append(time.monotonic() - began_s)
    return seconds


def _count_bytes(site: Routers, name: str) -> tuple[int, int]:
    """The bytes that a machine's router has received from its line, and sent into it."""
    with site.enter(f"{name}-router"):
        counters = Path("/proc/thread-self/net/dev").read_text().partition("wan:")[2].split()
    return int(counters[0]), int(counters[8])


ROWS: dict[str, Callable[[_Bench], None]] = {
    "far": _measure_far,
    "text": _measure_text,
    "partners": _measure_partners,
    "offered": _measure_offered,
}


def measure(rows: Sequence[str], rounds: int, directory: Path | None) -> BenchReport:
    """Raises Problem."""
    recorder = FigureRecorder("transfers", {"rounds": rounds})
    bench = _Bench(rounds, directory)
    for row in rows:
        ROWS[row](bench)
    for (name, unit), repetitions in bench.figures.items():
        recorder.add(name, unit, repetitions)
    return recorder.finish()
