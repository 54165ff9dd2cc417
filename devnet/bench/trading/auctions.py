"""Measures a sealed-bid auction on real nodes, from the request to open it to the certified result.

One node opens auctions through its local API and learns of their end from its event stream. The
other nodes are the fixed list of bidders, and bid automatically. The time of a request is what a
user waits for, HTTP included. For comparison, as many transfers through the same API show the time
of one consensus round: an auction takes four (opening, committing to bids, revealing them,
certificate). CPU time does not depend on the machine's other load.
"""

import queue
import tempfile
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from devnet.bench.report import BenchReport, FigureRecorder
from devnet.founding import Settings as Settings
from devnet.founding import found, generate_keys, write_home
from devnet.manifest import choose_addresses
from devnet.processes import run_homes
from econode.machine.process_stat import TICKS_PER_S, read_stat
from identity.keys import PrivateKey
from node.client.client import NodeClient, connect
from node.extras.auctions.schemas import AuctionLot, AuctionOrder
from node.home.folder import Home
from node.problem import Problem
from protocols.genesis import Parameters

CREDITS = 10**12
START_S_MAX = 120.0
AUCTION_S_MAX = 60.0
WARM_UP = 3
"""The number of auctions before the first measured one."""
POLL_S = 0.02
LOT = "bench"
CAP = 1_000
RATE_KIND = "vickrey"
RATE_PASSES = 3
REQUESTS_AT_ONCE = 32
"""Threads that open auctions, if many are open at once."""
STEPS = ("opened", "result", "certified")

Event = tuple[float, str]
"""The time when an auction's end was reported (monotonic seconds), and the auction's id."""


def measure_auctions(
    nodes: int,
    repetitions: int,
    kind: str,
    directory: Path | None = None,
    progress: Callable[[str], None] = lambda _: None,
) -> BenchReport:
    """Run `repetitions` auctions of a sealed `kind`, one after the other. Raises Problem when a
    node fails, or an auction does not end in AUCTION_S_MAX."""
    settings: dict[str, int | float | str] = {
        "nodes": nodes,
        "bidders": nodes - 1,
        "auctions": repetitions,
        "kind": kind,
    }
    recorder = FigureRecorder("auctions", settings)
    samples: dict[str, list[float]] = defaultdict(list)
    progress(f"starting {nodes} nodes")
    with open_village(nodes, directory) as homes:
        clients = [wait_connected(home, nodes - 1) for home in homes]
        opener = clients[-1]  # not the primary
        events = _listen(homes[-1])
        bidders = tuple(home.load_peer_id() for home in homes[:-1])
        cpu_before_ms = read_cpu_ms(homes)
        for number in range(WARM_UP + repetitions):
            times_ms = _run_auction(opener, events, kind, bidders)
            if number >= WARM_UP:
                for step, value in zip(STEPS, times_ms, strict=True):
                    samples[step].append(value)
            if number % 10 == WARM_UP:
                progress(f"{number - WARM_UP + 1} of {repetitions}: {times_ms[-1]:.0f} ms")
        cpu_ms = (read_cpu_ms(homes) - cpu_before_ms) / (WARM_UP + repetitions)
        samples["transfer"] = [_time_transfer(opener, bidders[0]) for _ in range(repetitions)]
        for client in clients:
            client.close()
    for step in STEPS[:-1]:
        recorder.add(f"{step}_p50", "ms", samples[step])
    recorder.add("certified_p99", "ms", [compute_p99(samples["certified"])])
    transfer_ms = recorder.add("transfer_p50", "ms", samples["transfer"])
    certified_ms = recorder.add("certified_p50", "ms", samples["certified"])
    recorder.add("certified_per_transfer", "ratio", [certified_ms / transfer_ms])
    recorder.add("cpu_per_auction", "ms", [cpu_ms])
    return recorder.finish()


def measure_rate(
    recorder: FigureRecorder,
    nodes: int,
    auctions: int,
    directory: Path | None = None,
    progress: Callable[[str], None] = lambda _: None,
) -> float:
    """Record the median number of sealed-bid auctions a second that a committee of real processes
    completes, with `auctions` of them at once. Raises Problem as `measure_auctions` does."""
    progress(f"starting {nodes} nodes")
    with open_village(nodes, directory) as homes:
        clients = [wait_connected(home, nodes - 1) for home in homes]
        opener = clients[-1]
        events = _listen(homes[-1])
        bidders = tuple(home.load_peer_id() for home in homes[:-1])
        for _ in range(WARM_UP):
            _run_auction(opener, events, RATE_KIND, bidders)
        cpu_before_ms = read_cpu_ms(homes)
        rates = []
        for number in range(RATE_PASSES):
            rates.append(_run_many(opener, events, bidders, auctions))
            progress(f"{number + 1} of {RATE_PASSES}: {rates[-1]:.0f} auctions/s")
        cpu_ms = (read_cpu_ms(homes) - cpu_before_ms) / (auctions * RATE_PASSES)
        for client in clients:
            client.close()
    recorder.add("distributed_cpu_per_auction", "ms", [cpu_ms])
    return recorder.add("distributed_auctions", "auctions/s", rates)


def _run_many(
    opener: NodeClient, events: queue.Queue[Event], bidders: tuple[str, ...], count: int
) -> float:
    """Auctions a second, from the first request to the last result."""
    order = _make_order(RATE_KIND, bidders)
    begun = time.monotonic()
    deadline = begun + AUCTION_S_MAX
    with ThreadPoolExecutor(REQUESTS_AT_ONCE) as pool:
        opened = set(pool.map(lambda _: opener.auctions.open(order).auction, range(count)))
    last = begun
    while opened:
        last, auction = _take(events, deadline)
        opened.discard(auction)
    return count / (last - begun)


def _make_order(kind: str, bidders: tuple[str, ...]) -> AuctionOrder:
    return AuctionOrder(
        kind=kind,  # type: ignore[arg-type]
        direction="forward",
        lots=(AuctionLot(name=LOT, limit=1),),
        cap=CAP,
        bid_ms=30_000,
        reveal_ms=30_000,
        bidders=bidders,
    )


def _run_auction(
    opener: NodeClient, events: queue.Queue[Event], kind: str, bidders: tuple[str, ...]
) -> tuple[float, float, float]:
    """Run one auction. Returns the milliseconds from the request until the auction is open, until
    it has a result, and until a quorum has signed that result.
    """
    order = _make_order(kind, bidders)
    begun = time.monotonic()
    opened = opener.auctions.open(order)
    opened_at = time.monotonic()
    deadline = begun + AUCTION_S_MAX
    while True:
        ended_at, auction = _take(events, deadline)
        if auction == opened.auction:
            break
    opener.auctions.certificate(opened.auction, wait=True)
    certified_at = time.monotonic()
    steps = (opened_at, ended_at, certified_at)
    opened_ms, ended_ms, certified_ms = ((at - begun) * 1000 for at in steps)
    return opened_ms, ended_ms, certified_ms


def _time_transfer(client: NodeClient, to: str) -> float:
    """Milliseconds until a transfer is executed."""
    begun = time.monotonic()
    client.transfer(to, 1)
    return (time.monotonic() - begun) * 1000


def _take(events: queue.Queue[Event], deadline: float) -> Event:
    try:
        return events.get(timeout=max(0.0, deadline - time.monotonic()))
    except queue.Empty:
        raise Problem("bench-auction", "an auction did not end in time") from None


def _listen(home: Home) -> queue.Queue[Event]:
    """Collects the ends of auctions from the node's event stream while the node runs."""
    found: queue.Queue[Event] = queue.Queue()
    client = connect(home)
    start = client.status().position + 1

    def run() -> None:
        try:
            for entry in client.events(start):
                heard_at = time.monotonic()
                for fact in entry.facts:
                    if fact["kind"] == "auction_ended":
                        found.put((heard_at, str(fact["auction"])))
        except Problem:
            client.close()  # the node has ended; waiting threads will time out

    threading.Thread(target=run, daemon=True).start()
    return found


@contextmanager
def open_village(
    nodes: int,
    directory: Path | None,
    capabilities: str = "",
    accounts: Sequence[PrivateKey] = (),
    settings: Settings | None = None,
    rules: Parameters | None = None,
) -> Iterator[list[Home]]:
    """Run a committee of node processes until the block ends, and yield their homes.

    All nodes but the last bid for LOT, each with another value. All offer the `capabilities`, which
    are tables of config.toml. The `accounts` have credits but no node.
    """
    keys = generate_keys(nodes)
    addresses = choose_addresses(nodes)
    rules = rules or Parameters()
    genesis = found("bench", keys, addresses, CREDITS, CREDITS, accounts, parameters=rules)
    with tempfile.TemporaryDirectory(prefix="econode-bench-", dir=directory) as folder:
        homes = [Home(Path(folder, f"node{number}")) for number in range(nodes)]
        for number, home in enumerate(homes):
            want = f'\n[[want]]\nlots = ["{LOT}"]\nvalue = {100 + number}\n'
            want += 'units_max = 1000000\nstrategy = "truthful"\n'
            tables = (want if number < nodes - 1 else "") + capabilities
            write_home(home, keys[number], genesis, addresses[number], settings, tables)
        with run_homes(homes):
            yield homes


def wait_connected(home: Home, others: int) -> NodeClient:
    deadline = time.monotonic() + START_S_MAX
    while True:
        try:
            client = connect(home)
            if sum(peer.connected for peer in client.peers().peers) >= others:
                return client
            client.close()
        except Problem:
            pass  # it has not started yet
        if time.monotonic() > deadline:
            raise Problem("bench-links", f"{home.path.name} was not linked in {START_S_MAX:.0f} s")
        time.sleep(POLL_S)


def read_cpu_ms(homes: Sequence[Home]) -> float:
    """Processor time of all nodes so far, in milliseconds."""
    ticks = 0
    for home in homes:
        info = home.load_info()
        if info is not None:
            ticks += read_stat(f"/proc/{info.pid}").own_ticks
    return ticks * 1000 / TICKS_PER_S


def compute_p99(values: Sequence[float]) -> float:
    """The smallest value that 99 % of all do not exceed."""
    ordered = sorted(values)
    return ordered[max(0, -(-len(ordered) * 99 // 100) - 1)]
