"""Measures the members' CPU time per task, with few and with many light sellers.

A light seller is a node that holds no log; here they run in this process, over real connections
(`light_workers.py`). Four members are set up as the user guide describes. One buys, and the others
check every result.
"""

import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import trio

from crdt.facts import OfferedCapability
from devnet.bench.jobs.batch import ASK, NAMES, SELLERS
from devnet.bench.jobs.crowd import MEMBERS_ASK, SMALL
from devnet.bench.jobs.lab import POLL_S, START_S_MAX, Lab, open_lab
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.bench.trading.auctions import read_cpu_ms
from devnet.bench.trading.light_workers import LightWorker, make_worker_key
from identity.keys import compute_peer_id
from node.home.folder import Home
from node.machine import open_files
from node.problem import Problem
from protocols.ledger.roll import PERIOD_MS
from protocols.ledger.task_rules.room import BIDDERS_DRAWN

TASKS_AT_ONCE = 4
_CREDITS = 5_000
_JOINING_AT_ONCE = 10


def measure_light(
    sizes: Sequence[int], tasks: int, directory: Path | None, progress: Callable[[str], None]
) -> BenchReport:
    """Run three passes of `tasks` single tasks with each number of light sellers. Raises
    Problem."""
    recorder = FigureRecorder("light", {"members": len(NAMES), "tasks at once": TASKS_AT_ONCE})
    open_files.raise_limit()
    progress("founding a network of four")
    with open_lab(NAMES, directory) as lab:
        lab.sell(SELLERS, SMALL, "--verification", "exact", "--price", str(MEMBERS_ASK))
        trio.run(_measure, lab, sizes, tasks, recorder, progress)
    return recorder.finish()


async def _measure(
    lab: Lab,
    sizes: Sequence[int],
    tasks: int,
    recorder: FigureRecorder,
    progress: Callable[[str], None],
) -> None:
    workers: list[LightWorker] = []
    costs = []
    async with trio.open_nursery() as nursery:
        for size in sizes:
            progress(f"{size} light workers")
            while len(workers) < size:
                numbers = range(len(workers), min(size, len(workers) + _JOINING_AT_ONCE))
                workers += await _hire(lab, numbers, nursery)
            if size > BIDDERS_DRAWN:  # new sellers are invited to bid only after a delay
                await trio.sleep(2 * PERIOD_MS / 1_000)
            rows = [await trio.to_thread.run_sync(_run_tasks, lab, tasks) for _ in range(3)]
            costs.append(recorder.add(f"member_cpu_{size}", "ms", [ms for ms, _ in rows]))
            recorder.add(f"tasks_{size}", "1/s", [rate for _, rate in rows])
        nursery.cancel_scope.cancel()
    recorder.add("member_cpu_most_over_fewest", "ratio", [costs[-1] / costs[0]])


async def _hire(lab: Lab, numbers: range, nursery: trio.Nursery) -> list[LightWorker]:
    keys = list(map(make_worker_key, numbers))

    def pay() -> OfferedCapability:
        with lab.connect(NAMES[-1]) as node:
            paid = [{"to": compute_peer_id(key.public), "amount": _CREDITS} for key in keys]
            node.ask("POST", "/v1/payments", body={"payments": paid})
            (sold,) = node.ask("GET", "/v1/capabilities")["capabilities"]
        return OfferedCapability(bytes.fromhex(sold["id"]), sold["name"], sold["version"])

    capability = await trio.to_thread.run_sync(pay)
    genesis = Home(lab.folder / NAMES[0]).load_genesis()
    workers = [LightWorker(genesis, key, capability, ASK) for key in keys]
    for worker in workers:
        nursery.start_soon(worker.run)
    with trio.move_on_after(START_S_MAX):
        while not all(worker.is_offering() for worker in workers):
            await trio.sleep(POLL_S)
        return workers
    raise Problem("bench-light", f"light workers did not offer within {START_S_MAX:.0f} s")


def _run_tasks(lab: Lab, count: int) -> tuple[float, float]:
    """Return one member's CPU milliseconds per task, and the tasks per second.

    The budget is below the members' price, so only light sellers win the tasks.
    """
    homes = [Home(lab.folder / name) for name in NAMES]

    def buy(first: int) -> None:
        with lab.connect() as node:
            for number in range(first, count, TASKS_AT_ONCE):
                node.run("empty", b"%d %d" % (number, time.time_ns()), budget=ASK + 1)

    before_ms = read_cpu_ms(homes)
    began_s = time.monotonic()
    with ThreadPoolExecutor(TASKS_AT_ONCE) as pool:
        list(pool.map(buy, range(TASKS_AT_ONCE)))
    spent_ms = (read_cpu_ms(homes) - before_ms) / len(homes)
    return spent_ms / count, count / (time.monotonic() - began_s)
