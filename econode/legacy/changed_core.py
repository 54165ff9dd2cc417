"""Keeps former parameters, methods and attributes of `crdt` and `protocols` working.

Each statement declares an adapter with a helper from `adapters.py`, for programs that were written
for an earlier release. In an adapter, `today` is the current function.
"""

from collections.abc import Iterable, Iterator
from typing import Any

from econode.legacy.adapters import (
    Function,
    former_call,
    former_method,
    load,
    rename_attribute,
    rename_parameters,
    serve_former_names,
)

FIRST_SEMANTICS = 1
ANY_BUDGET = 2**63 - 1

serve_former_names(
    "protocols.ask.choice",
    "protocols.economy.cells.rules",
    "protocols.economy.members.accounts",
    "protocols.economy.members.fees",
    "protocols.economy.members.votes",
    "protocols.economy.semantics",
    "protocols.economy.tasks.prices",
    "protocols.economy.tasks.retries",
)

for _target in (
    "protocols.economy.chain:Chain.execute",
    "protocols.pbft.application:Application.execute",
    "protocols.pbft.checkpoint:Checkpoints.adopt",
    "protocols.pbft.checkpoint:Checkpoints.on_executed",
    "protocols.pbft.checkpoint:Checkpoints.restore",
    "protocols.pbft.clock:ClockReadings.check",
    "protocols.pbft.core:Core.execute",
    "protocols.pbft.core:Core.get_slot",
    "protocols.pbft.core:Core.propose_at",
    "protocols.pbft.epoch:note_end",
    "protocols.pbft.proof:check_commit_proof",
    "protocols.pbft.slot:Slot.__init__",
    "protocols.step:Executed.__init__",
):
    rename_parameters(_target, seq="position")
rename_parameters("crdt.explain:Reason.__init__", receipt="rating")
rename_parameters("crdt.reputation:compute_handed", receipts="ratings")
rename_parameters("crdt.reputation:count_rating", receipt="rating")
rename_parameters("protocols.pbft.checkpoint:Checkpoints.sign", position="durable")
rename_parameters("protocols.pbft.clock:ClockReadings.is_stale", oldest_seq="oldest_position")
rename_parameters("protocols.pbft.clock:ClockReadings.propose", oldest_seq="oldest_position")
rename_parameters("protocols.pbft.reproposals:Reproposals.forget", position="executed")

rename_attribute("crdt.explain:Reason.receipt", "rating")
rename_attribute("protocols.economy.books:Books.last_auction_ms", "last_bidding_ms")
rename_attribute("protocols.economy.books:Books.lone_auction_ms", "lone_bidding_ms")
rename_attribute("protocols.economy.stages:Stages.general_auctions", "auctions")
rename_attribute("protocols.pbft.clock:ClockReadings.offset_ms", "own.offset_ms")
rename_attribute("protocols.pbft.core:Core.next_seq", "next_position")
rename_attribute("protocols.pbft.slot:Slot.seq", "position")


@former_call("protocols.economy.members.committees:make_formed_fact")
def _make_formed_fact(today: Function, formed: Any) -> Any:
    return today(formed, FIRST_SEMANTICS)


@former_call("protocols.economy.task_terms:check_terms")
def _check_terms(today: Function, rules: Any, terms: Any, duration_ms: int) -> None:
    today(rules, terms, duration_ms, ANY_BUDGET)


@former_method("protocols.economy.books:Books.start_operation", "Books.owe")
def _start_operation(self: Any, signer: bytes) -> None:
    move = load("crdt.facts:Move")
    common = load("crdt.facts:COMMON")
    fee = self.parameters.operation_fee
    self.owe(move(signer, "free", common, "treasury", fee) if fee else None)


@former_method("protocols.economy.state:EconomyState.find_committee", "Chain.find_committee")
def _find_committee(self: Any, epoch: int) -> Any:
    return load("protocols.economy.members.membership:find_committee")(self.books, epoch)


@former_method("protocols.economy.state:EconomyState.awaits_company", "Chain.awaits_company")
def _awaits_company(self: Any, operations: Iterable[Any]) -> Any:
    return load("protocols.economy.company:awaits_company")(self.books, operations)


@former_method("protocols.economy.state:EconomyState.task_rows", "make_task_row")
def _task_rows(self: Any) -> Iterator[Any]:
    return map(load("protocols.economy.tasks.rows:make_task_row"), self.books.tasks.values())


@former_method("protocols.economy.state:EconomyState.auction_rows", "make_auction_row")
def _auction_rows(self: Any) -> Iterator[Any]:
    make_row = load("protocols.economy.auctions.rows:make_auction_row")
    return map(make_row, self.books.auctions.values())


@former_method("protocols.pbft.suspicion:Suspicion.on_complaint", "Suspicion.on_status")
def _on_complaint(self: Any, peer: bytes, view: int | None, now_ms: int, step: Any) -> None:
    if not self._core.committee.is_member(peer):
        return
    if view is None:
        self._unwanted_views.pop(peer, None)
    elif self._unwanted_views.get(peer) != view:
        self._unwanted_views[peer] = view
        step.wake(now_ms)
