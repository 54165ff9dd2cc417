"""Checks within a tolerance, for results whose numbers may differ slightly (from version 5 of the
rules on).

Nobody is fined. Stages and proofs are those of spot checks (`spot.py`). The ledger sees only
digests, so each checker reports which of its results differ from the seller's beyond the tolerance.

1. A checker that calls a result close, although its digest differs, must show that result. The
   buyer compares the two. If the buyer rejects the check or is silent, the seller compares.
2. Further checkers run the items on which the seller has no majority.
3. If more checkers agree on another result, the task is auctioned again. If an item has no majority
   at all, the task fails as not reproducible, and the runs are paid.

A buyer may narrow the choice of checkers until it controls them all (`room.is_handpicked`). It
still cannot get an output for free: its checkers outvote the seller only if enough members are
among them, and the seller is paid if none of them reveals a check. An item is one input of a task.
"""

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass

from msgspec import UNSET
from msgspec.structs import replace

from crdt.facts import COMMON
from crdt.facts.samples import (
    ChecksAnswered,
    ItemsDisputed,
    NotReproduced,
    SpotChecked,
    decode_item_set,
    encode_item_set,
)
from econode.formats.pack_format import LEFT_OUT
from protocols.genesis import PPM
from protocols.ledger import sampling
from protocols.ledger.amounts import Part, compute_moves
from protocols.ledger.books import Books
from protocols.ledger.checking.tolerance import list_dissents
from protocols.ledger.operations.tasks import AcceptWork
from protocols.ledger.refused import OperationRefused
from protocols.ledger.sampling import Check, CheckState
from protocols.ledger.task_model import Task, get_result
from protocols.ledger.task_rules import metering, outputs, settlement, verification
from protocols.ledger.task_rules.bidding import find_round
from protocols.ledger.task_rules.room import is_handpicked
from protocols.ledger.task_stages import enter_stage
from protocols.ledger.task_terms import compute_check_fee, compute_executor_escrow

_NEXT_STATES: dict[CheckState, tuple[CheckState, CheckState, CheckState]] = {
    "close": ("agrees", "refused", "unheard"),
    "refused": ("void", "false", "void"),
    "unheard": ("agrees", "false", "agrees"),
}
"""For each state in which a check awaits a comparison, its next state if the comparing party
confirms the check, rejects it, or stays silent."""


@dataclass(frozen=True, slots=True)
class _Tally:
    """The votes on a task's items. `ayes`: by checker, the items on which it agrees with the
    seller. `doubted`: the items on which the seller has no majority. `wrong`: those of them on
    which more checkers agree with each other.
    """

    ayes: dict[bytes, set[int]]
    doubted: frozenset[int]
    wrong: tuple[int, ...]


# --- answers -----------------------------------------------------------------------------------


def list_pending_checks(task: Task) -> list[Check]:
    """The checks that the buyer must compare now or, if there are none, those that the seller
    must."""
    waiting = [check for check in task.spot.checks if check.state in _NEXT_STATES]
    return [check for check in waiting if check.state == "close"] or waiting


def accept_work(books: Books, signer: bytes, item: AcceptWork) -> None:
    """Record the buyer's or seller's verdict on the checks of a task with a tolerance. For other
    tasks, record the buyer's verdict on the result. Raises OperationRefused."""
    task = find_round(books, item.task, item.round)
    is_compared = task.checking.compares_values
    if not is_compared and item.refused is UNSET:
        outputs.accept_work(books, signer, item)
        return
    is_awaited = is_compared and task.stage == "acceptance" and signer in task.waiting
    if not is_awaited or item.paid_ppm != PPM:
        raise OperationRefused("not_asked")
    task.answer_ppm = PPM
    _record_answer(books, task, item.refused or ())
    books.hear(task, signer)


def _record_answer(books: Books, task: Task, refused: Collection[bytes] | None) -> None:
    """Update the awaited checks with the comparing party's answer. `refused` lists the checkers
    whose results it found not to be close; None means that it did not answer."""
    pending = list_pending_checks(task)
    party = _choose_comparer(task)

    def answer(check: Check) -> Check:
        if check not in pending:
            return check
        if_confirmed, if_rejected, if_silent = _NEXT_STATES[check.state]
        if refused is None:
            return replace(check, state=if_silent)
        return replace(check, state=if_rejected if check.party in refused else if_confirmed)

    task.spot.checks = tuple(map(answer, task.spot.checks))
    rejected = tuple(sorted(check.party for check in pending if check.party in (refused or ())))
    books.emit(
        ChecksAnswered(
            task=task.id, round=task.round, party=party, refused=rejected, silent=refused is None
        )
    )


def _choose_comparer(task: Task) -> bytes:
    assert task.executor is not None
    if list_pending_checks(task)[0].state == "close":
        return task.requester
    return task.executor


# --- stages ------------------------------------------------------------------------------------


def close_acceptance(books: Books, task: Task) -> None:
    """Close the comparison stage, after the buyer or seller has answered or timed out."""
    if task.answer_ppm is None:
        _record_answer(books, task, None)
    _decide(books, task)


def evaluate(books: Books, task: Task) -> None:
    """Close the reveal stage, after the checkers have revealed their checks or timed out."""
    verification.penalise_unrevealed(books, task)
    _decide(books, task)


def _decide(books: Books, task: Task) -> None:
    """After the reveals or answers: ask for a comparison or for more checks, or settle."""
    if pending := list_pending_checks(task):
        task.answer_ppm = None
        duration_ms = task.checking.opening_phases * books.get_parameters(task).delivery_phase_ms
        enter_stage(books, task, "acceptance", (_choose_comparer(task),), duration_ms)
        items = tuple(sorted({check.item for check in pending}))
        due_ms = task.stage_deadline_ms
        books.emit(ItemsDisputed(task=task.id, round=task.round, items=items, deadline_ms=due_ms))
    elif task.spot.checks:
        tally = _count_votes(books, task)
        is_final = not tally.doubted or tally.wrong or task.spot.disputed
        if is_final or not _request_rechecks(books, task, tally):
            _settle(books, task, tally)
    elif not verification.draw_remaining_checkers(books, task):
        _end_unchecked(books, task)


def _end_unchecked(books: Books, task: Task) -> None:
    """End a round in which the output was delivered but no checker revealed a result. If the buyer
    picked the checkers, the seller is paid; otherwise the round is undecided."""
    if is_handpicked(books, task):
        items = encode_item_set(range(task.items))
        leaf = LEFT_OUT.to_bytes() + bytes(64)
        void_check = Check(
            party=task.verifiers[0],
            state="void",
            runs=0,
            ran=items,
            differing=b"",
            item=0,
            found=leaf,
            found_bytes=0,
            group=b"",
        )
        task.spot.checks = (void_check,)
        _settle(books, task, _count_votes(books, task))
    else:
        task.spot = sampling.Spot()
        settlement.end_undecided(books, task)


def _is_disputed_by_members(books: Books, task: Task, number: int) -> bool:
    """Whether the item is disputed by more members than the buyer could control."""
    committee = books.committee
    dissents = list_dissents(task)
    parties = {check.party for check in dissents if number in decode_item_set(check.differing)}
    controlled_max = max(0, committee.f - committee.is_member(task.requester))
    return sum(map(committee.is_member, parties)) > controlled_max


def _count_votes(books: Books, task: Task) -> _Tally:
    """Tally the checks by item. A rejected check leaves its items in doubt, but cannot outvote the
    seller: otherwise a buyer could get a result for free by rejecting honest checks.
    """
    confirmed_by: dict[bytes, set[int]] = {}
    disputed_by: dict[bytes, set[int]] = {}
    for check in task.spot.checks:
        ran = set(decode_item_set(check.ran))
        is_void = check.state in ("void", "false")
        against = ran - {task.items} if is_void else decode_item_set(check.differing)
        disputed_by.setdefault(check.party, set()).update(against)
        confirmed_by[check.party] = (
            confirmed_by.get(check.party, set()).union(ran) - disputed_by[check.party]
        )
    agreeing = Counter(number for items in confirmed_by.values() for number in items)
    opposed = Counter(number for items in disputed_by.values() for number in items)
    groups: dict[tuple[int, bytes], set[bytes]] = {}
    for check in list_dissents(task):
        groups.setdefault((check.item, check.group), set()).add(check.party)
    doubted = frozenset(number for number, count in opposed.items() if count > agreeing[number])
    wrong = {number for (number, _), keys in groups.items() if len(keys) > 1 + agreeing[number]}
    if wrong and is_handpicked(books, task):
        wrong = {number for number in wrong if _is_disputed_by_members(books, task, number)}
    return _Tally(confirmed_by, doubted, tuple(sorted(wrong)))


def _list_doubters(task: Task, tally: _Tally) -> list[Check]:
    """The checks that do not agree with the seller. Those whose proven item is in doubt come
    first."""
    doubters = (check for check in task.spot.checks if check.state != "agrees")
    return sorted(
        doubters,
        key=lambda check: (check.item not in tally.doubted, check.state, check.item, check.party),
    )


def _request_rechecks(books: Books, task: Task, tally: _Tally) -> bool:
    """Have other checkers run the doubted items; False when none is left. A checker that has
    dissented is asked again, to compare its result with that of the first dissent.
    """
    doubters = _list_doubters(task, tally)
    not_asked_again = {
        doubters[0].party,
        *(check.party for check in doubters if check.state != "differs"),
    }
    earlier_checkers = [
        key
        for key, confirmed in tally.ayes.items()
        if key not in not_asked_again and not tally.doubted <= confirmed
    ]
    draws_left = max(0, task.draws_max - len(task.verifiers))
    new_checkers = verification.list_pool(books, task)[:draws_left]
    candidates = [key for key in (*new_checkers, *earlier_checkers) if not books.is_banned(key)]
    if not candidates:
        return False
    drawn = tuple(sorted(candidates[: sampling.WORKERS_DRAWN]))
    task.spot.disputed = tuple(sorted({check.item for check in doubters}))
    task.spot.rechecks = encode_item_set(tally.doubted)
    for key in drawn:
        task.works.pop(key, None)
    books.emit(ItemsDisputed(task=task.id, round=task.round, items=task.spot.disputed))
    verification.ask_verifiers(books, task, drawn, escalated=True)
    return True


# --- settlement --------------------------------------------------------------------------------


def _settle(books: Books, task: Task, tally: _Tally) -> None:
    """Pay the checkers and settle. An outvoted result is auctioned again only while the escrow pays
    for another round of checks, so a task with random results ends soon.
    """
    _pay_verifiers(books, task, tally)
    fee = compute_check_fee(books.get_parameters(task), task.terms, task.budget)
    round_fees = sampling.WORKERS_MAX * task.checking.compute_runs_fee(task.terms, fee, task.items)
    is_retried = bool(tally.wrong) and _compute_spare_escrow(books, task) >= round_fees
    if tally.doubted and not is_retried:
        _emit_not_reproduced(books, task, tally)
    task.spot = sampling.Spot()
    if is_retried:
        settlement.fail_round(books, task, slash_ppm=0)
    elif tally.doubted:
        settlement.settle_unreproduced(books, task, is_outvoted=bool(tally.wrong))
    else:
        settlement.settle_undisputed(books, task, settlement.compute_verdict(books, task))


def _compute_spare_escrow(books: Books, task: Task) -> int:
    """The credits in escrow beyond the budget and its bonus."""
    return task.escrow - compute_executor_escrow(
        books.get_parameters(task), task.terms, task.budget
    )


def _pay_verifiers(books: Books, task: Task, tally: _Tally) -> None:
    """Pay for each check, unless its checker was outvoted. If the seller rejected a check as false,
    its fee burns."""
    assert task.executor is not None
    assert task.terms.checks
    fee = compute_check_fee(books.get_parameters(task), task.terms, task.budget)
    outvoted = {check.party for check in list_dissents(task) if check.item not in tally.doubted}
    outvoted.update(
        key for key, confirmed in tally.ayes.items() if confirmed.intersection(tally.wrong)
    )
    checks = [check for check in task.spot.checks if check.party not in outvoted]
    parts: list[Part] = []
    for check in checks:
        earned = task.checking.compute_runs_fee(task.terms, fee, check.runs)
        runs = sum(other.runs for other in checks if other.party == check.party)
        due = metering.bill_sample(
            books, task, check.party, runs, earned, _compute_spare_escrow(books, task)
        )
        task.escrow -= due
        if check.state == "false":
            parts.append((task.requester, "escrow", COMMON, "burned", due))
        else:
            parts.append((task.requester, "escrow", check.party, "free", due))
    paid = [check for check in checks if check.state != "false"]
    if tally.wrong:
        outvoted.add(task.executor)
    books.emit(
        SpotChecked(
            task=task.id,
            round=task.round,
            checks=task.terms.checks,
            verifiers=tuple(sorted({check.party for check in paid})),
            runs=sum(check.runs for check in paid),
            wrong=tally.wrong,
            outvoted=tuple(sorted(outvoted)) or UNSET,
            moves=compute_moves(*parts),
        )
    )


def _emit_not_reproduced(books: Books, task: Task, tally: _Tally) -> None:
    result = get_result(task)
    first_doubter = _list_doubters(task, tally)[0]
    assert result is not None
    assert task.executor is not None
    all_items_checked = (
        task.terms.checks == "all_within_tolerance" and task.items not in tally.doubted
    )
    books.emit(
        NotReproduced(
            task=task.id,
            round=task.round,
            executor=task.executor,
            output=result[0],
            output_bytes=result[1],
            holders=task.holders,
            items=encode_item_set(tally.doubted),
            others_confirmed=all_items_checked and not tally.wrong,
            verifier=first_doubter.party,
            item=first_doubter.item,
            found=first_doubter.found,
            found_bytes=first_doubter.found_bytes,
        )
    )
