"""Measures the CPU time of a task and of a checkpoint in committees with few and many sellers.

Nothing is signed or sent. The measured work is `EconomyState.execute` and the encoding of the
resulting facts (log records). A checkpoint encodes and hashes the whole state. The sellers
(`workers`) have different prices and bonds, and four members check every result.
"""

import gc
import time
from collections.abc import Callable, Sequence

from crdt import log
from crdt.facts import Fact, encode_fact
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.sim.market.crowd import CAPABILITY, MEMBERS, HonestMarket
from protocols.ledger.briefs.briefer import Briefer
from protocols.ledger.briefs.messages import WantBriefs
from protocols.ledger.operations.operation import Offer
from protocols.router import encode_frame
from protocols.state_tree import digest_state

_TASKS_AT_ONCE = 32


def _make_crowd(workers: int) -> HonestMarket:
    """Make a simulated committee with sellers whose bonds differ up to tenfold, and prices
    sixfold."""
    crowd = HonestMarket()
    crowd.hire((10_000 + i * 104_729 % 90_000, 100 + i * 7_919 % 500) for i in range(workers))
    crowd.enrol()
    return crowd


def _measure_pass(crowd: HonestMarket) -> tuple[float, float]:
    """Run one group of tasks; return the CPU milliseconds and the number of facts per task."""
    crowd.seconds = 0.0
    crowd.facts = 0
    crowd.open(_TASKS_AT_ONCE)
    crowd.finish()
    assert not crowd.state.books.tasks, "a task did not end"
    return 1_000 * crowd.seconds / _TASKS_AT_ONCE, crowd.facts / _TASKS_AT_ONCE


def _measure_briefed(crowd: HonestMarket, passes: int) -> list[float]:
    """The CPU milliseconds per task if every seller is a light node, which holds no log.

    The member then also builds an update (a brief) for each seller.
    """
    state = crowd.state
    head = bytes(32)
    briefer = Briefer(state, crowd.members[0])
    want = WantBriefs(False, committee=bytes(16))
    for worker in crowd.prices.keys() - crowd.members:
        briefer.subscribe(worker, want, head, 0, 0)

    def brief(facts: Sequence[Fact]) -> None:
        items = list(map(encode_fact, facts))
        entry = log.append(state.committee.id, state.position, head, state.time_ms, items)
        began = time.process_time()
        for send in briefer.note_batch(head, (), entry, facts):
            encode_frame(send.message)
        crowd.seconds += time.process_time() - began

    crowd.on_facts = brief
    rows = [_measure_pass(crowd)[0] for _ in range(passes)]
    crowd.on_facts = lambda _: None
    return rows


def _give_work_to_all(crowd: HonestMarket) -> None:
    """Grow the state to its full size: have every seller settle a task and get a reputation score.

    Sellers that have won withdraw their offers meanwhile, so that the others win. Further tasks
    then leave ratings that are not yet part of a score.
    """
    books = crowd.state.books
    left = {key: None for key in crowd.prices if key not in crowd.members}
    offers = {key: Offer((CAPABILITY,), quotes=books.agents[key].quotes) for key in left}
    while left:
        crowd.open(max(1, min(len(left) // 4, 512)))
        crowd.finish()
        rated = {score.agent for score in books.reputation.scores()}
        crowd.run([(key, Offer(())) for key in left if key in rated])
        left = {key: None for key in left if key not in rated}
    crowd.run(list(offers.items()), wait_ms=books.parameters.snapshot_ms_min)
    crowd.open(len(offers) // 4)
    crowd.finish()


def _measure_checkpoint(crowd: HonestMarket) -> tuple[float, int]:
    """Encode and hash the state; return the CPU milliseconds, and the state's size in bytes."""
    began = time.process_time()
    data = crowd.state.dump()
    digest_state(data)
    return 1_000 * (time.process_time() - began), len(data)


def measure_workers(
    sizes: Sequence[int], passes: int, progress: Callable[[str], None] = lambda _: None
) -> BenchReport:
    """Measure tasks with each number of sellers in `sizes`, then checkpoints with the last
    number.
    """
    recorder = FigureRecorder("workers", {"members": MEMBERS, "tasks at once": _TASKS_AT_ONCE})
    crowds = {}
    for size in sizes:
        progress(f"{size} workers join")
        crowds[size] = _make_crowd(size)
        _measure_pass(crowds[size])
    gc.collect()
    progress("tasks")
    rows = [{size: _measure_pass(crowd) for size, crowd in crowds.items()} for _ in range(passes)]
    costs = []
    for size in sizes:
        costs.append(recorder.add(f"task_cpu_{size}", "ms", [row[size][0] for row in rows]))
        recorder.add(f"task_facts_{size}", "facts", [row[size][1] for row in rows])
    recorder.add("task_cpu_most_over_fewest", "ratio", [costs[-1] / costs[0]])
    progress("tasks with briefs")
    costs = [
        recorder.add(f"briefed_task_cpu_{size}", "ms", _measure_briefed(crowd, passes))
        for size, crowd in crowds.items()
    ]
    recorder.add("briefed_task_cpu_most_over_fewest", "ratio", [costs[-1] / costs[0]])
    progress("every worker settles a task")
    crowd = crowds[sizes[-1]]
    _give_work_to_all(crowd)
    checkpoints = [_measure_checkpoint(crowd) for _ in range(passes)]
    recorder.add("checkpoint_cpu", "ms", [ms for ms, _ in checkpoints])
    recorder.add("checkpoint_size", "bytes", [checkpoints[0][1]])
    return recorder.finish()
