"""Measures how task throughput grows when further committees form under load.

A committee is a group of nodes (members) that orders and checks tasks; a network can form more of
them. First, real nodes show how much CPU time a task costs a member, a follower (a node that only
reads the log), a bidder and a buyer. Then `devnet/sim/growth.py` uses those costs to simulate a
network with one core for each machine, which is more than one real machine could provide.
"""

import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from statistics import mean

import econode
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.bench.trading.auctions import open_village, read_cpu_ms, wait_connected
from devnet.bench.trading.tasks import wait_offered
from devnet.bench.work import others
from devnet.founding import write_home
from devnet.processes import run_homes
from devnet.sim.growth import MEMBERS, Costs, GrowthWorld
from econode.tasks.scheduler import AHEAD
from identity.keys import PrivateKey
from node.client.client import NodeClient
from node.home.folder import Home
from node.problem import Problem

_CAPABILITY = (
    f'\n[[capability]]\nname = "empty"\nkind = "python"\ntarget = "{others.__name__}:empty"\n'
)
_WORKERS = 24
_BUYERS = 2
_COMMITTEES = 4
_GROWING_S, _WARMING_S = 120, 20
"""The simulated seconds before the measurement begins: _GROWING_S if further committees may form,
and _WARMING_S if not.
"""
_CAUGHT_UP_S_MAX = 60.0
_POLL_S = 0.1


def measure_committees(
    runs_ms: Sequence[int], seconds: int, directory: Path | None, progress: Callable[[str], None]
) -> BenchReport:
    """Compare one committee with several for each run time of a task, over `seconds` of simulated
    time. Raises Problem when a node or a task fails."""
    settings = {"workers": _WORKERS, "buyers": _BUYERS, "committees at most": _COMMITTEES}
    recorder = FigureRecorder("committees", settings)
    progress("measuring the costs of a task on seven nodes")
    costs = measure_costs(3, directory)
    for name in ("member", "follower", "bid", "buyer"):
        recorder.add(f"cpu_{name}", "ms", [getattr(costs, f"{name}_ms")])
    recorder.add("task_facts", "facts", [costs.facts])
    for run_ms in runs_ms:
        progress(f"simulating tasks of {run_ms} ms")
        one, _ = _simulate(costs, run_ms, 1, seconds)
        grown, committees = _simulate(costs, run_ms, _COMMITTEES, seconds)
        recorder.add(f"one_committee_{run_ms}ms", "tasks/s", [one])
        recorder.add(f"grown_{run_ms}ms", "tasks/s", [grown])
        recorder.add(f"committees_{run_ms}ms", "committees", [committees])
        recorder.add(f"grown_over_one_{run_ms}ms", "ratio", [grown / one])
    return recorder.finish()


def _simulate(costs: Costs, run_ms: int, committees: int, seconds: int) -> tuple[float, int]:
    """Return the tasks per second of a network that may grow to `committees` committees, and the
    number of committees that it has."""
    world = GrowthWorld(costs, run_ms, MEMBERS * (committees - 1), _WORKERS, _BUYERS)
    world.run(_GROWING_S if committees > 1 else _WARMING_S)
    rate = world.run(seconds)
    if world.counts["failed"] or not rate:
        raise Problem("bench-committees", f"the simulated tasks ended as {dict(world.counts)}")
    return rate, len(world.list_states())


def measure_costs(rounds: int, directory: Path | None) -> Costs:
    """Measure a task's CPU cost for each role, on four members, a seller, a buyer and a follower.

    The buyer submits `rounds` lists of empty tasks. The members and the seller (`worker`) all bid
    for each task. So the CPU time that the seller spends beyond the idle follower's is the cost of
    a bid, which is then deducted from each member's time.
    """
    keys = [PrivateKey.generate() for _ in range(3)]
    with (
        open_village(MEMBERS, directory, _CAPABILITY, keys) as members,
        _open_others(members[0], keys) as (worker, buyer, follower),
    ):
        homes = [*members, worker, buyer, follower]
        clients = [wait_connected(home, MEMBERS - 1) for home in homes]
        clients[MEMBERS].bond(10_000)
        wait_offered(clients[MEMBERS + 1], MEMBERS + 1)
        _run_tasks(buyer, "warm", 16, clients)
        first = clients[0].status().position + 1
        before = [read_cpu_ms([x]) for x in homes]
        for number in range(rounds):
            _run_tasks(buyer, str(number), AHEAD, clients)
        tasks = rounds * AHEAD
        spent = [(read_cpu_ms([x]) - ms) / tasks for x, ms in zip(homes, before, strict=True)]
        facts = 0
        while (page := clients[0].facts(first)).entries:
            facts = facts + sum(len(entry.facts) for entry in page.entries)
            first = page.next
        for client in clients:
            client.close()
    worker_ms, buyer_ms, follower_ms = spent[MEMBERS:]
    bid_ms = max(0.0, worker_ms - follower_ms)
    member_ms = mean(spent[:MEMBERS]) - bid_ms
    return Costs(member_ms, follower_ms, bid_ms, max(0.0, buyer_ms - follower_ms), facts / tasks)


def _open_others(member: Home, keys: Sequence[PrivateKey]) -> AbstractContextManager[list[Home]]:
    """Run a node for each of these accounts; only the first offers the benchmark's capability."""
    homes = [Home(member.path.with_name(f"account{number}")) for number in range(len(keys))]
    for home, key in zip(homes, keys, strict=True):
        write_home(home, key, member.load_genesis(), tables=_CAPABILITY * (home is homes[0]))
    return run_homes(homes)


def _run_tasks(buyer: Home, name: str, count: int, clients: Sequence[NodeClient]) -> None:
    """Run `count` single tasks, and wait until every node's log shows that they have ended."""
    with econode.connect(buyer.path) as node:
        for done in node.map("empty", [f"{name} {number}" for number in range(count)]):
            done.result  # noqa: B018 - raises why a task failed
    last = clients[-2].status().position
    deadline = time.monotonic() + _CAUGHT_UP_S_MAX
    while any(client.status().position < last for client in clients):
        if time.monotonic() > deadline:
            raise Problem("bench-committees", "a node did not catch up with the others")
        time.sleep(_POLL_S)
