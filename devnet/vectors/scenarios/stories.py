"""Scenarios (stories) for the test vectors, played in a small committee (`VectorVillage`).

Each function is one scenario, and returns the village with its executed batches. Its docstring is
published as the description of a test trace, and uses the protocol's words: the requester is the
buyer, an agent a seller, the executor the seller that won, and a verifier a checker. To seal is to
commit by a hash. A pack is a task with many inputs (items). An inventory lists the accounts whose
operations a member still holds at a deadline.

"Version 5" means that version of the ledger's rules. A lease is the time that the winner has for
its run. Excellent, satisfactory, poor and byzantine are the grades of a finished task. A cell is a
small named value in the ledger, and the roll is the delayed list from which bidders are drawn.
"""

from collections.abc import Callable
from typing import Any

import msgspec

from crdt.facts import Awarded, OfferedQuote, VerifiersDrawn
from crdt.facts.resources import Needs, Resources, Served
from crdt.facts.tasks import FileRef
from devnet.vectors.fixtures.places import digest
from devnet.vectors.scenarios.sales import held_acceptance
from devnet.vectors.scenarios.village import (
    CAPABILITY,
    FAIL,
    OFFERED,
    PACK,
    REJECT,
    RUNNING,
    SERVICE,
    VectorVillage,
)
from identity.sealing import BOX_BYTES
from protocols.ledger.operations.cells import NameWriter, Prepay, WriteCell
from protocols.ledger.operations.operation import (
    BidOpening,
    Bond,
    ConsentCommittee,
    FormCommittee,
    Held,
    Inventory,
    JoinCommittee,
    LeaveCommittee,
    Offer,
    RevealBids,
    Transfer,
    Unbond,
)
from protocols.ledger.operations.tasks import AcceptWork, Beat, GiveKeys, Heartbeat, TaskKey
from protocols.ledger.roll import PERIOD_MS

RIGHT = "right"
WRONG = "wrong"
MINUTE_MS = 60_000
HOUR_MS = 3_600_000


def _say(village: VectorVillage, output: str, **others: str) -> dict[str, str]:
    return {name: others.get(name, output) for name in village.members}


def commit_reveal() -> VectorVillage:
    """Bids are sealed and revealed: an award at the second price."""
    village = VectorVillage()
    village.offer()
    village.open_task()
    village.play(_say(village, RIGHT))
    return village


def silent_bidder() -> VectorVillage:
    """One bidder is silent: the phase closes after its deadline, with inventories."""
    village = VectorVillage()
    village.offer()
    village.open_task()
    others = dict.fromkeys(village.members[1:], RIGHT)
    village.play(others)
    village.act(wait_ms=5_000)
    village.play(others)
    return village


def verification() -> VectorVillage:
    """A verifier reveals another result: it loses its bond, and the others are paid."""
    village = VectorVillage()
    village.offer()
    village.open_task()
    village.play(_say(village, RIGHT))
    drawn = [f for _, facts in village.steps for f in facts if isinstance(f, VerifiersDrawn)]
    liar = next(name for name in village.members if village.keys[name].public in drawn[0].verifiers)
    again = VectorVillage()
    again.offer()
    again.open_task()
    again.play(_say(again, RIGHT, **{liar: WRONG}))
    return again


def lying_executor() -> VectorVillage:
    """The winner reveals a wrong result: byzantine, and its deposit and its bond burn."""
    probe = commit_reveal()
    winner = next(f.winner for _, facts in probe.steps for f in facts if isinstance(f, Awarded))
    name = next(name for name in probe.members if probe.keys[name].public == winner)
    village = VectorVillage()
    village.offer()
    village.open_task()
    village.play(_say(village, RIGHT, **{name: WRONG}))
    return village


def failing_executor() -> VectorVillage:
    """The winner has no result: poor, and the task is auctioned again."""
    village = VectorVillage()
    village.offer()
    village.open_task()
    village.play(_say(village, FAIL))
    return village


def missed_lease() -> VectorVillage:
    """The winner does nothing: poor, and a share of its deposit burns."""
    village = VectorVillage()
    village.offer()
    village.open_task()
    village.play(_say(village, RIGHT), until="awarded")
    village.act(wait_ms=MINUTE_MS)
    village.act(wait_ms=MINUTE_MS)
    return village


def settlement() -> VectorVillage:
    """The four grades: excellent, satisfactory, poor and byzantine, each with what it pays."""
    village = VectorVillage()
    village.offer()
    for capability in (CAPABILITY, SERVICE):
        village.open_task(capability=capability)
        village.play(_say(village, RIGHT))
    village.act(wait_ms=2 * HOUR_MS)  # the buyer does not respond
    has_pulses = village.committee.rules.paused_deadlines
    if not has_pulses:  # else the time for inventories has passed, too
        village.act(*((name, _hold_nothing(village)) for name in village.members[:3]))
    village.open_task()
    village.play(_say(village, RIGHT), until="awarded")
    for _ in range(2):  # the winner misses its lease, and the task is auctioned again
        village.act(wait_ms=20_000 if has_pulses else MINUTE_MS)
    village.play(_say(village, RIGHT), until="awarded")
    awarded = [f for _, facts in village.steps for f in facts if isinstance(f, Awarded)][-1]
    liar = next(n for n in village.members if village.keys[n].public == awarded.winner)
    village.play(_say(village, RIGHT, **{liar: WRONG}))
    return village


def _hold_nothing(village: VectorVillage) -> Inventory:
    """Make an inventory for the village's only task, which says that no operation is waiting."""
    (task,) = village.chain.state.tasks()
    assert task.stage != "queued"
    return Inventory((Held(task.task, task.round, task.stage, ()),))


def accepted_work() -> VectorVillage:
    """The requester pays a part of the price for one result, and nothing for another."""
    village = VectorVillage()
    village.offer()
    for paid_ppm in (600_000, 0):
        village.open_task(capability=SERVICE)
        village.play(_say(village, RIGHT))
        (task,) = village.chain.state.tasks()
        village.act(("alice", AcceptWork(task.task, task.round, paid_ppm)))
    return village


def sealed_input() -> VectorVillage:
    """An executor is given the key to its input, its verifier is not: the requester pays."""
    village = VectorVillage(semantics=3)
    village.offer()
    village.open_task(sealed=True)
    village.play(_say(village, RIGHT))
    (task,) = village.chain.state.tasks()
    assert task.executor is not None
    key = TaskKey(task.task, task.round, task.executor, bytes(range(BOX_BYTES)))
    village.act(("alice", GiveKeys((key,))))
    village.play(_say(village, RIGHT))
    village.act(wait_ms=MINUTE_MS)
    village.play(_say(village, RIGHT))
    village.act(wait_ms=MINUTE_MS)
    return village


def wrong_reveal() -> VectorVillage:
    """A bidder reveals another price than it sealed: that is refused, and the right one counts."""
    village = VectorVillage()
    village.offer()
    village.open_task()
    village.play(_say(village, RIGHT), until="bids_closed")
    (task,) = village.chain.state.tasks()
    opening = BidOpening(task.task, task.round, 1, digest("no salt of the bidder"))
    village.act(("m1", RevealBids((opening,))))
    village.play(_say(village, RIGHT))
    return village


def membership() -> VectorVillage:
    """One member joins and one leaves: epochs 1 and 2."""
    village = VectorVillage()
    village.act(("bob", JoinCommittee(bond=20_000)))
    village.act(("m2", LeaveCommittee()))
    village.act(("m2", LeaveCommittee()), ("alice", LeaveCommittee()))
    return village


def credits_() -> VectorVillage:
    """Transfers and bonds, accepted and refused ones."""
    village = VectorVillage()
    to = village.keys["m1"].public
    village.act(("alice", Transfer(to, 500)), ("bob", Transfer(to, 100_000_000)))
    village.act(("alice", Bond(5_000)), ("bob", Bond(1)))
    village.act(("alice", Unbond(2_000)), ("alice", Unbond(2_000_000)))
    repeated = village.sign("alice", Transfer(to, 3))
    village.run([repeated])
    village.run([repeated])
    village.act(wait_ms=15 * 24 * HOUR_MS)
    return village


def forming() -> VectorVillage:
    """A further committee is proposed and formed with the last consent; another one lapses."""
    village = VectorVillage()
    members = tuple(sorted(village.keys[name].public for name in village.members))
    village.act(("alice", FormCommittee("work", members, 5_000, 100, HOUR_MS)))
    proposal = next(iter(village.chain.state.proposals())).committee
    village.act(*((name, ConsentCommittee(proposal)) for name in village.members[:3]))
    village.act((village.members[3], ConsentCommittee(proposal)))
    village.act(("bob", FormCommittee("other", members, 5_000, 1, HOUR_MS)))
    village.act(wait_ms=2 * HOUR_MS)
    return village


def long_work() -> VectorVillage:
    """Version 5: a task waits for an agent with room, a lone bidder gets its bid, and executor and
    verifier send heartbeats within an open lease."""
    village = VectorVillage(semantics=5)
    village.offer("m1", "m2")
    for _ in range(3):
        village.open_task(check_fee=110)
        village.play(dict.fromkeys(("m1", "m2"), RUNNING))
    for until in ("verifiers_drawn", ""):
        duties = [(n, d) for n in ("m1", "m2") for d in village.list_duties(n) if d.kind == "beat"]
        beats = [(name, Heartbeat((Beat(d.task, d.round, 500_000),))) for name, d in duties]
        village.act(*beats, wait_ms=10_000)
        village.play(dict.fromkeys(("m1", "m2"), RIGHT), until=until)
    return village


def rejected_input() -> VectorVillage:
    """Version 5: a rejection of the input is paid for where it was checked, and unpaid
    elsewhere."""
    village = VectorVillage(semantics=5)
    village.offer()
    village.open_task(check_fee=110)
    village.play(_say(village, REJECT))
    village.open_task(capability=SERVICE)
    village.play(_say(village, REJECT))
    return village


def packs() -> VectorVillage:
    """Version 5: a pack of the items "one", "two" and "three" goes to agents that announce packs.
    The first gives "ONE", the second a KeyError; the third is left out, and is not paid."""
    village = VectorVillage(semantics=5)
    village.offer()
    packing = Offer((msgspec.structs.replace(OFFERED, packs=True),))
    village.act(("m1", packing), ("m2", packing))
    village.open_task(items=3, check_fee=330)
    village.play(_say(village, PACK))
    return village


def needs() -> VectorVillage:
    """Version 5: tasks with needs go to the three members that meet them, one of which serves only
    their buyer. The second task's file has a holder; the third avoids too many, and is refused."""
    village = VectorVillage(semantics=5)
    large = Resources(8 << 30, 16 << 30, 4, 1, ("eu",))
    small = Resources(1 << 30, 2 << 30, 1)
    served = (Served(OFFERED.id, village.keys["alice"].public),)
    offers = [Offer((OFFERED,), resources=each) for each in (large, large, small)]
    offers.append(Offer((OFFERED,), resources=large, buyers=served))
    village.act(*zip(village.members, offers, strict=True))
    terms: dict[str, Any] = {
        "needs": Needs(4 << 30, 2, 1, ("eu",)),
        "files": (FileRef(bytes(32), 1 << 30),),
    }
    for avoided in ("bob", "bob", "m1"):
        village.open_task(check_fee=110, avoid=(village.keys[avoided].public,), **terms)
        village.play(_say(village, RIGHT))
    return village


def strikes() -> VectorVillage:
    """Version 5: a first wrong result costs a fine and the offer. The agent offers again, is
    outvoted again, and loses its bond."""
    village = VectorVillage(semantics=5)
    village.offer("m1", "m2", "m3")
    state = village.chain.state
    liar = village.keys["m1"].public
    while not state.is_banned(liar):
        if state.list_strikes(liar):
            village.act(("m1", Offer((OFFERED,))), ("m1", Offer((OFFERED,), again=(CAPABILITY,))))
        village.open_task(check_fee=110)
        village.play({"m1": WRONG, "m2": RIGHT, "m3": RIGHT})
    return village


def drawn_bidders() -> VectorVillage:
    """Version 5: five of seven agents are drawn by bond, and an eighth quotes too much. The second
    auction is drawn on the roll, which lacks a newcomer, and stalls. A task that no quote fits
    fails at once."""
    village = VectorVillage(semantics=5)
    workers = [village.hire(f"w{number}", bond=7_000 * number) for number in range(1, 5)]
    prices = (*range(100, 170, 10), 10**6)
    for name, price in zip((*village.members, *workers), prices, strict=True):
        quote = OfferedQuote(CAPABILITY, price, 1, 0, 0, 100_000)
        village.act((name, Offer((OFFERED,), quotes=(quote,))))
    for wait_ms in (1, 1_000):
        if wait_ms > 1:
            village.act(wait_ms=2 * PERIOD_MS)
            village.act((village.hire("w5", bond=35_000), Offer((OFFERED,))))
        village.open_task(check_fee=110)
        village.act(wait_ms=wait_ms)
        village.play(dict.fromkeys((*village.members, *workers), RIGHT))
    village.open_task(budget=100)
    village.act()
    return village


def reserved_cells() -> VectorVillage:
    """Version 5: a payment after the deletion of its cell begins another series. A writer of
    another account's cells is refused under actors/ and names/."""
    village = VectorVillage(semantics=5)
    owner, writer = (village.keys[name].public for name in ("m1", "m2"))
    payment = ("m1", Prepay(writer, bytes(16), 30))
    village.act(payment, payment)
    (cell,) = village.chain.state.books.cells
    village.act(("m1", WriteCell(owner, cell.name, None, None, 0)), payment)
    village.act(("m1", NameWriter(writer, True)))
    for name in ("actors/shop", "names/alice", "lock"):
        village.act(("m1", WriteCell(owner, name, b"1", None, 0)))
        village.act(("m2", WriteCell(owner, name, None, None, 0)))
    return village


def spot_checks() -> VectorVillage:
    """Version 5: a verifier samples a pack of 96 items, and the executor's result is accepted. In a
    second pack the executor lies: the disputed item is run again, and the executor is fined."""
    village = VectorVillage(semantics=5)
    offer = Offer((msgspec.structs.replace(OFFERED, packs=True),))
    village.act(*((name, offer) for name in ("m1", "m2", "m3")))
    for says in (RIGHT, WRONG):
        village.open_task(96 * 150, items=96, checks="spot", check_fee=96 * 110)
        village.play(_say(village, RIGHT), until="awarded")
        (task,) = village.chain.state.tasks()
        executor = next(name for name, key in village.keys.items() if key.public == task.executor)
        village.play(_say(village, RIGHT, **{executor: says}))
    return village


def tolerance() -> VectorVillage:
    """Version 5: two sellers run packs with a tolerance. In the first, their digests differ, and
    the requester confirms that the results are close. In the second the verifier says that they
    differ: the task is not reproducible, and both runs are paid."""
    village = VectorVillage(semantics=5)
    offer = Offer((msgspec.structs.replace(OFFERED, packs=True),))
    village.act(*((name, offer) for name in ("m1", "m2")))
    for is_close in (True, False):
        village.is_close = is_close
        village.open_task(4 * 150, items=4, tolerance=10**6, check_fee=4 * 110)
        village.play(_say(village, RIGHT, m2=WRONG))
        if is_close:
            (task,) = village.chain.state.tasks()
            village.act(("alice", AcceptWork(task.task, task.round, 1_000_000)))
    return village


STORIES: dict[str, Callable[[], VectorVillage]] = {
    "commit-reveal": commit_reveal,
    "silent-bidder": silent_bidder,
    "verification": verification,
    "lying-executor": lying_executor,
    "failing-executor": failing_executor,
    "missed-lease": missed_lease,
    "settlement": settlement,
    "accepted-work": accepted_work,
    "wrong-reveal": wrong_reveal,
    "membership": membership,
    "credits": credits_,
    "forming": forming,
}
LATER_STORIES: dict[str, Callable[[], VectorVillage]] = {
    "sealed-input": sealed_input,
    "long-work": long_work,
    "rejected-input": rejected_input,
    "packs": packs,
    "strikes": strikes,
    "drawn-bidders": drawn_bidders,
    "reserved-cells": reserved_cells,
    "spot-checks": spot_checks,
    "held-acceptance": held_acceptance,
    "needs": needs,
    "tolerance": tolerance,
}
"""Stories of newer versions of the rules, kept apart so that the other vectors do not change."""
