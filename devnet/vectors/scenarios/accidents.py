"""Scenarios (stories) for the test vectors on accidents, from version 8 of the rules on.

Each plays operations in a `VectorVillage` (a small committee), and its docstring is published as
the description of a test trace.
"""

from collections.abc import Callable

from msgspec.structs import replace

from crdt.facts import OfferedQuote
from crdt.facts.tasks import Meter
from devnet.vectors.scenarios.stories import RIGHT
from devnet.vectors.scenarios.village import CAPABILITY, OFFERED, SECOND_PRICE, VectorVillage
from protocols.ledger.operations.members import ReportClock
from protocols.ledger.operations.operation import Bond, CommitWork, Offer, Unbond, WorkCommitment
from protocols.ledger.operations.tabs import FundTab

_YEAR_MS = 365 * 86_400_000


def _begin() -> VectorVillage:
    village = VectorVillage(semantics=8)
    village.offer()
    village.act(("alice", FundTab(village.keys["m1"].public, 100)), ("m2", Unbond(1_000)))
    return village


def outage() -> VectorVillage:
    """Version 8: nothing is ordered for 25 s during an auction, and for an hour during the run. The
    task, a tab and a withdrawal are postponed, and the task settles."""
    village = _begin()
    says = dict.fromkeys(village.members, RIGHT)
    village.open_task()
    village.execute([], village.time_ms + 25_000)
    village.play(says, until="awarded")
    village.execute([], village.time_ms + 3_600_000)
    village.play(says)
    return village


def late_seller() -> VectorVillage:
    """Version 8: a seller misses its heartbeat, and loses the task but no credit. It answers too
    late three times, and only the third answer costs a fee."""
    village = _begin()
    says = dict.fromkeys(village.members, RIGHT)
    village.open_task()
    village.play(says, until="awarded")
    (task,) = village.chain.state.tasks()
    seller = next(name for name, key in village.keys.items() if key.public == task.executor)
    del says[seller]
    village.act(wait_ms=15_000)
    village.play(says)
    for _ in range(3):
        village.act((seller, CommitWork((WorkCommitment(task.task, task.round, bytes(32), None),))))
    return village


def empty_samples() -> VectorVillage:
    """Version 8: the checker of a pack of two draws an empty sample, and is paid nothing."""
    village = VectorVillage(semantics=8)
    timed = replace(OFFERED, packs=True, second_price=SECOND_PRICE)
    offer = Offer((timed,), quotes=(OfferedQuote(CAPABILITY, 100, 0, 0, 0, 0),))
    village.act(*((name, offer) for name in village.members))
    says = dict.fromkeys(village.members, RIGHT)
    meter = Meter(200, 200, SECOND_PRICE, None)
    village.act(("alice", Bond(1)))  # another nonce gives the task another sample
    village.open_task(30, check_fee=30, meter=meter, items=2, run_us=4_000_000, checks="spot")
    village.play(says, until="awarded")
    village.act(wait_ms=8_000)
    village.play(says)
    return village


def wrong_year() -> VectorVillage:
    """Version 8: the clocks were ten years ahead for one batch. A stranger and a clock without a
    battery are refused. Three members set the time back, although one of them lies."""
    village = _begin()
    right_ms = village.time_ms + 60_000
    village.execute([], village.time_ms + 10 * _YEAR_MS)
    village.act(("alice", ReportClock(right_ms)), ("m4", ReportClock(0)))
    village.act(("m1", ReportClock(right_ms)), ("m2", ReportClock(right_ms + _YEAR_MS)))
    village.act(("m3", ReportClock(right_ms)))
    village.act(("m4", ReportClock(right_ms)))
    return village


ACCIDENT_STORIES: dict[str, Callable[[], VectorVillage]] = {
    "outage": outage,
    "late-seller": late_seller,
    "empty-samples": empty_samples,
    "wrong-year": wrong_year,
}
