"""Scenarios (stories) for the test vectors on payments, from version 6 of the rules on.

They cover direct calls, fees for keys, withheld files, small prices and payment by time.

Each plays operations in a `VectorVillage` (a small committee), and its docstring is published as
the description of a test trace. There, the requester is the buyer, the executor the seller and a
verifier a checker. A tab is a payment channel for calls, and a pack is a task with many inputs.

"Version 6" means that version of the ledger's rules. The seller of a tab claims its pay by showing
a total that the buyer has signed. A buyer whose input is encrypted must give its key to the seller
and the checkers, which costs fees. A receipt is a member's signed promise that it stores some data.
A flat seller has a fixed price instead of a price per second.
"""

from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from crdt.facts import OfferedQuote
from crdt.facts.tasks import Meter
from devnet.vectors.scenarios.stories import RIGHT, WRONG
from devnet.vectors.scenarios.village import (
    CAPABILITY,
    OFFERED,
    SECOND_PRICE,
    SERVICE,
    VectorVillage,
)
from identity.sealing import BOX_BYTES
from protocols.calls.tabs import PURPOSE, TabTerms, read_cover
from protocols.ledger.operations.cells import Prepay
from protocols.ledger.operations.operation import CommitWork, Offer, Transfer, WorkCommitment
from protocols.ledger.operations.tabs import ClaimTab, CloseTab, FundTab
from protocols.ledger.operations.tasks import AcceptWork, GiveKeys, TaskKey
from protocols.ledger.tabs.rules import TERM_MS
from protocols.tasks.keys import list_wanted_keys

_DAY_MS = 86_400_000


def tabs() -> VectorVillage:
    """Version 6: a prepaid tab goes on in escrow. Its seller claims, repeats the claim, closes too
    early, and closes after the term. Another seller shows that total, and never closes."""
    village = VectorVillage(semantics=6)
    alice, m1, m2 = (village.keys[name].public for name in ("alice", "m1", "m2"))
    village.act(("alice", Prepay(m1, PURPOSE, 20)))
    village.act(("alice", FundTab(m1, 100)))
    village.act(("alice", FundTab(m2, 50)))
    number = read_cover(village.chain.state.books, alice, m1).tab
    terms = TabTerms(village.committee.network, village.committee.id, alice, m1, number)
    first, last = (terms.sign(village.keys["alice"], n, n * 30_400_000) for n in (1, 2))
    village.act(("m1", ClaimTab(alice, first)), ("m2", ClaimTab(alice, first)))
    village.act(("m1", ClaimTab(alice, first)))
    village.act(("m1", CloseTab(alice, number, last)))
    # Without pulses, the seller's week begins only with the next batch.
    wait_ms = TERM_MS if village.committee.rules.paused_deadlines else 30 * _DAY_MS
    village.act(("m1", CloseTab(alice, number, last)), wait_ms=wait_ms)
    village.act(wait_ms=7 * _DAY_MS)
    return village


def key_fees() -> VectorVillage:
    """Version 6: a requester gives away its free credits, and still gives its keys."""
    village = VectorVillage(semantics=6)
    state = village.chain.state
    alice = village.keys["alice"].public
    village.offer()
    village.open_task(sealed=True)
    village.act(("alice", Transfer(village.keys["bob"].public, state.stake.get(alice, "free") - 1)))
    for _ in range(3):
        village.play(dict.fromkeys(village.members, RIGHT))
        for each in list_wanted_keys(state, alice):
            key = TaskKey(each.task, each.round, each.reader, bytes(range(BOX_BYTES)))
            village.act(("alice", GiveKeys((key,))))
    return village


def withheld_files() -> VectorVillage:
    """Version 6: an executor has receipts for its output alone, which are refused. The requester
    cannot end the round for it. It gives up, unpaid and unfined, and another delivers."""
    village = VectorVillage(semantics=6)
    says = dict.fromkeys(village.members, RIGHT)
    village.offer()
    village.open_task(capability=SERVICE)
    village.holds_files = False
    village.play(says, until="rejected")
    (task,) = village.chain.state.books.tasks.values()
    failure = CommitWork((WorkCommitment(task.id, task.round, None, "file"),))
    village.act(("alice", failure), (_name(village, task.executor), failure))
    village.holds_files = True
    village.play(says)
    village.act(("alice", AcceptWork(task.id, task.round, 1_000_000)))
    return village


def small_prices() -> VectorVillage:
    """Version 6: 96 items of 10 ms cost 3 credits at 2.5 a second. A flat seller is not
    invited. In a second pack the executor lies, and is fined."""
    village = VectorVillage(semantics=6)
    flat = replace(OFFERED, packs=True)
    quotes = (OfferedQuote(CAPABILITY, 100, 0, 0, 0, 0),)
    timed = Offer((replace(flat, second_price=SECOND_PRICE),), quotes=quotes)
    village.act(*((name, timed) for name in ("m1", "m2", "m3")))
    village.act((village.hire("w1", 10_000), Offer((flat,), quotes=quotes)))
    says = dict.fromkeys(village.members, RIGHT)
    for said in (RIGHT, WRONG):
        village.open_task(4, items=96, checks="spot", check_fee=4, run_us=10_000)
        village.play(says, until="awarded")
        (task,) = village.chain.state.tasks()
        village.play(says | {_name(village, task.executor): said})
    return village


def time_used() -> VectorVillage:
    """Version 7: tasks state a second, at 2.5 credits. The first takes 3 s. The second's executor
    claims a minute after 7 s, so all others check, and it is paid for 5 s. Two packs pay their
    verifiers for a sample, and for all items within a tolerance."""
    village = VectorVillage(semantics=7)
    timed = replace(OFFERED, packs=True, second_price=SECOND_PRICE)
    offer = Offer((timed,), quotes=(OfferedQuote(CAPABILITY, 100, 0, 0, 0, 0),))
    village.act(*((name, offer) for name in village.members))
    says = dict.fromkeys(village.members, RIGHT)
    meter = Meter(200, 200, SECOND_PRICE, None)
    pack: dict[str, Any] = {"items": 100, "run_us": 10_000}
    for terms, claimed_s, checked_s in (
        ({"run_us": 1_000_000}, 3, 3),
        ({"run_us": 1_000_000}, 60, 2),
        (pack | {"checks": "spot"}, 6, 1),
        (pack | {"checks": "all_within_tolerance", "tolerance": 0}, 6, 4),
    ):
        village.open_task(4, check_fee=4, meter=meter, **terms)
        village.play(says, until="awarded")
        (task,) = village.chain.state.tasks()
        village.runs_us = dict.fromkeys(village.members, checked_s * 1_000_000)
        village.runs_us[_name(village, task.executor)] = claimed_s * 1_000_000
        village.act(wait_ms=7_000)
        village.play(says, until="verifiers_drawn")
        village.act(wait_ms=4_000)
        village.play(says)
    return village


def _name(village: VectorVillage, key: bytes | None) -> str:
    return next(name for name, each in village.keys.items() if each.public == key)


PAYMENT_STORIES: dict[str, Callable[[], VectorVillage]] = {
    "tabs": tabs,
    "key-fees": key_fees,
    "withheld-files": withheld_files,
    "small-prices": small_prices,
    "time-used": time_used,
}
