"""Spot checks, from version 5 on: checkers rerun a secret sample of a task's inputs (items).

1. The seller (`executor`) commits to its result, and checkers are drawn as for any `exact` task.
2. Each checker runs its sample, and commits to the Merkle root over its results.
3. The seller delivers. Only now can checkers learn its results.
4. Each checker reveals its sample, and proves its own and the seller's result for one item: one
   that differs, or else a challenged one, which shows that it did the work.
5. Only if an item differs, the other members run it. `Books.agreeing_min` equal results decide.

Where non-members ("workers") check, nobody is fined, and the buyer decides an item that differs. If
the buyer is silent, the majority decides. Tasks with a tolerance share the steps 1 to 4;
`tolerance.py` decides them.

A leaf is the Merkle leaf of one item's result: its first byte is the kind of result, and its last
32 bytes are the result's digest. A pack is a task with several items. An "opening" is a checker's
reveal. "Version" means the version of the rules.
"""

from collections import Counter

from msgspec import UNSET

from crdt.facts.samples import ComparedItem, ItemsDisputed, RecheckOpened, SampleOpened, SpotChecked
from crdt.log import compute_root, verify_path
from econode.formats.pack_format import LEFT_OUT, OUTPUT, REJECTED
from protocols.auction.commit_reveal import compute_work_commitment
from protocols.genesis import PPM
from protocols.ledger import sampling
from protocols.ledger.amounts import Part, compute_moves
from protocols.ledger.books import Books
from protocols.ledger.operations.samples import RecheckOpening, SampleOpening
from protocols.ledger.refused import OperationRefused
from protocols.ledger.task_model import REVEAL_STAGES, CommittedWork, Task
from protocols.ledger.task_rules import metering, outputs, settlement, strikes, verification
from protocols.ledger.task_rules.bidding import find_round, retry_task
from protocols.ledger.task_rules.checks import note_refusal
from protocols.ledger.task_rules.sealed import end_withheld, may_agree
from protocols.ledger.task_rules.slashing import pause, slash
from protocols.ledger.task_stages import enter_stage
from protocols.ledger.task_terms import (
    compute_accept_ms,
    compute_check_fee,
    compute_executor_escrow,
)

_Votes = dict[int, dict[bytes, bytes]]
"""The revealed leaves, by item and party."""


# --- openings ----------------------------------------------------------------------------------


def open_sample(books: Books, signer: bytes, opening: SampleOpening) -> None:
    """Record a checker's revealed sample, after verifying its proof for one item. Raises
    OperationRefused."""
    task = _find_task_and_check_commitment(books, signer, opening, opening.root)
    if task.checking.is_recheck(task):
        raise OperationRefused("too_late")
    compared = opening.compared
    sample = task.checking.list_run(task, opening.salt)
    check = task.checking.read_check(task, signer, opening, sample)
    if compared is UNSET:
        if sample:
            raise OperationRefused("item_not_proven")
    elif not _is_proven(
        task, opening, compared, sample, is_close=bool(check and not check.differing)
    ):
        raise OperationRefused("item_not_proven")
    task.works[signer].output = opening.root
    if compared is not UNSET:
        assert task.executor is not None
        _record_leaf(task, signer, compared.item, compared.found)
        _record_leaf(task, task.executor, compared.item, compared.claimed)
    # A checker that has no result for the challenged item has not shown that it ran anything.
    if compared is UNSET or compared.found[0] != LEFT_OUT or compared.claimed[0] == LEFT_OUT:
        task.spot.sampled += ((signer, len(sample)),)
        if check:
            task.spot.checks += (check,)
    books.emit(
        SampleOpened(
            task=task.id,
            round=task.round,
            party=signer,
            salt=opening.salt,
            sampled=len(sample),
            compared=compared,
            comparison=opening.comparison,
        )
    )
    books.hear(task, signer)


def open_recheck(books: Books, signer: bytes, opening: RecheckOpening) -> None:
    """Record a checker's results for the disputed items. Raises OperationRefused."""
    root = compute_root(opening.leaves)
    task = _find_task_and_check_commitment(books, signer, opening, root)
    if len(opening.leaves) != len(task.spot.disputed) or task.checking.compares_values:
        raise OperationRefused("commitment_mismatch")
    task.works[signer].output = root
    for number, leaf in zip(task.spot.disputed, opening.leaves, strict=True):
        _record_leaf(task, signer, number, leaf)
    if runs := sum(leaf[0] != LEFT_OUT for leaf in opening.leaves):
        task.spot.rechecked += ((signer, runs),)
    books.emit(RecheckOpened(task=task.id, round=task.round, party=signer, leaves=opening.leaves))
    books.hear(task, signer)


def make_claimed_leaf(task: Task) -> bytes:
    """The seller's leaf that can be computed from its reveal without a Merkle path. For a task with
    one input, it is that input's leaf. For a pack, it is the leaf that binds the output to its
    Merkle root."""
    work = _get_delivery(task)
    assert work.output is not None
    if task.terms.items:
        return sampling.make_form_leaf(task.input, work.output, work.pack)
    return OUTPUT.to_bytes() + task.input + work.output


def _find_task_and_check_commitment(
    books: Books, signer: bytes, opening: SampleOpening | RecheckOpening, root: bytes
) -> Task:
    """Find the task for a checker's reveal, and check that `root` matches the checker's commitment.
    Raises OperationRefused."""
    task = find_round(books, opening.task, opening.round)
    if task.checking.opening != "open_sample" or task.stage not in REVEAL_STAGES:
        raise OperationRefused("too_early")
    if signer not in task.waiting:
        raise OperationRefused("nothing_to_reveal")
    context = (books.committee.network, books.committee.id, task.id, task.round, signer)
    if compute_work_commitment(*context, root, 0, opening.salt) != task.works[signer].commitment:
        raise OperationRefused("commitment_mismatch")
    return task


def _is_proven(
    task: Task, opening: SampleOpening, compared: ComparedItem, sample: list[int], *, is_close: bool
) -> bool:
    """Whether the Merkle paths prove both the checker's and the seller's result for the compared
    item. `is_close` means that the checker finds all results within the tolerance, even if the
    leaves differ."""
    number = compared.item
    checker_leaf = compared.found
    seller_leaf = compared.claimed
    work = _get_delivery(task)
    assert work.output is not None
    differs = sampling.is_contradiction(checker_leaf, seller_leaf) and not is_close
    if number == task.terms.items:  # one past the last item: the leaf that binds output and root
        return differs and checker_leaf[0] == OUTPUT and seller_leaf == make_claimed_leaf(task)
    if number not in sample:
        return False
    index = sample.index(number)
    if not differs and index != sampling.choose_challenge(work.output, opening.salt, len(sample)):
        return False
    if not verify_path(checker_leaf, index, len(sample), opening.found_path, opening.root):
        return False
    if work.pack is None:
        return seller_leaf == make_claimed_leaf(task)
    return verify_path(seller_leaf, number, task.items, opening.claimed_path, work.pack.root)


def _get_delivery(task: Task) -> CommittedWork:
    assert task.executor is not None
    return task.works[task.executor]


def _record_leaf(task: Task, party: bytes, number: int, leaf: bytes) -> None:
    """Record a party's result for an item, unless the party has already given one."""
    if all(entry[:2] != (party, number) for entry in task.spot.leaves):
        task.spot.leaves += ((party, number, leaf),)


def _count_runs(task: Task) -> dict[bytes, int]:
    """How many items each checker has shown that it ran."""
    runs = dict(task.spot.sampled)
    for key, count in task.spot.rechecked:
        runs[key] = runs.get(key, 0) + count
    return runs


# --- stages ------------------------------------------------------------------------------------


def close_commitments(books: Books, task: Task) -> None:
    """Close the stage in which checkers commit to their samples."""
    if end_withheld(books, task):
        return
    verification.penalise_uncommitted(books, task)
    if task.holders:
        _await_openings(books, task)
    elif may_agree(books, task):
        drew_more = metering.needs_witnesses(books, task) and verification.draw_remaining_checkers(
            books, task
        )
        if not drew_more:
            outputs.begin_delivery(books, task)
    elif not verification.draw_remaining_checkers(books, task):
        settlement.end_undecided(books, task)


def close_delivery(books: Books, task: Task) -> None:
    executor = task.executor
    work = _get_delivery(task)
    assert executor is not None
    if work.output is None:
        pause(books, executor)
        settlement.settle_undelivered(books, task)
        retry_task(books, task, executor)
    elif work.rejection:
        settlement.end_rejected(books, task, work.rejection)
    else:
        outputs.emit_output_held(books, task, None)
        _await_openings(books, task)


def _await_openings(books: Books, task: Task) -> None:
    """Wait for the checkers' reveals. They must fetch the output, so allow a delivery's time."""
    phases = task.checking.opening_phases
    verification.await_openings(books, task, phases * books.get_parameters(task).delivery_phase_ms)


def evaluate(books: Books, task: Task) -> None:
    """Close the reveal stage: settle, ask more members, or end the round undecided."""
    verification.penalise_unrevealed(books, task)
    assert task.executor is not None
    checkers = {task.executor, *dict(task.spot.sampled)}
    is_checked = sum(_counts(books, key) for key in checkers) >= books.agreeing_min
    votes = list_disputes(task)
    agreed = {
        number: leaf for number, leaves in votes.items() if (leaf := _find_agreed(books, leaves))
    }
    wrong = tuple(number for number, leaf in agreed.items() if leaf != votes[number][task.executor])
    undecided = tuple(number for number in votes if number not in agreed)
    if wrong or (is_checked and not undecided):
        _settle(books, task, votes, agreed, wrong)
        return
    if not task.spot.disputed:
        if not is_checked and verification.draw_remaining_checkers(books, task):
            return
        if undecided and _request_rechecks(books, task, votes, undecided):
            return
    task.spot = sampling.Spot()
    settlement.end_undecided(books, task, is_disputed=bool(undecided))


def evaluate_workers(books: Books, task: Task) -> None:
    """Close the reveal stage where non-members check: settle, draw more checkers, have the buyer
    decide the disputed items, or end the round undecided."""
    verification.penalise_unrevealed(books, task)
    votes = list_disputes(task)
    if votes:
        if not task.spot.disputed and _request_rechecks(books, task, votes, tuple(votes)):
            return
        duration_ms = compute_accept_ms(books.get_parameters(task), task.terms)
        enter_stage(books, task, "acceptance", (task.requester,), duration_ms)
        due_ms = task.stage_deadline_ms
        books.emit(
            ItemsDisputed(task=task.id, round=task.round, items=(*votes,), deadline_ms=due_ms)
        )
    elif task.spot.sampled:
        _settle(books, task, votes, {}, ())
    elif not verification.draw_remaining_checkers(books, task):
        task.spot = sampling.Spot()
        settlement.end_undecided(books, task)


def close_acceptance(books: Books, task: Task) -> None:
    """Settle by the buyer's decision on the disputed items, or by the majority if the buyer is
    silent. If the result is rejected and most checkers contradict it, the task is auctioned again.
    If only the buyer rejects it, the task fails."""
    executor = task.executor
    votes = list_disputes(task)
    assert executor is not None
    outvoted = list_outvoted(task)
    if task.answer_ppm is None:
        is_accepted = not outvoted
        outputs.emit_buyer_answer(books, task, PPM if is_accepted else 0, silent=True)
    else:
        is_accepted = task.answer_ppm == PPM
    wrong = () if is_accepted else outvoted or tuple(votes)
    unpaid = {
        party
        for number, leaves in votes.items()
        for party, leaf in leaves.items()
        if sampling.is_contradiction(leaf, leaves[executor]) != (number in wrong)
    }
    _pay_verifiers(books, task, unpaid, wrong)
    task.spot = sampling.Spot()
    if is_accepted:
        settlement.settle_undisputed(books, task, settlement.compute_verdict(books, task))
    elif outvoted:
        settlement.fail_round(books, task, slash_ppm=0)
    else:
        settlement.settle_refused(books, task)


def list_outvoted(task: Task) -> tuple[int, ...]:
    """The disputed items on which a majority of all results, the seller's included, agrees against
    the seller.
    """
    outvoted = []
    for number, leaves in list_disputes(task).items():
        counts = Counter(leaf for leaf in leaves.values() if leaf[0] != LEFT_OUT)
        ((leaf, count),) = counts.most_common(1)
        if 2 * count > counts.total() and leaf != leaves.get(task.executor or b""):
            outvoted.append(number)
    return tuple(outvoted)


def list_disputes(task: Task) -> _Votes:
    """The items for which a result contradicts the seller's, ascending."""
    votes: _Votes = {}
    for party, number, leaf in sorted(task.spot.leaves, key=lambda entry: entry[1]):
        votes.setdefault(number, {})[party] = leaf
    executor = task.executor
    assert executor is not None
    return {
        number: leaves
        for number, leaves in votes.items()
        if any(sampling.is_contradiction(leaf, leaves[executor]) for leaf in leaves.values())
    }


def _find_agreed(books: Books, leaves: dict[bytes, bytes]) -> bytes | None:
    """The one result that `Books.agreeing_min` members revealed, or None."""
    counts = Counter(
        leaf for key, leaf in leaves.items() if _counts(books, key) and leaf[0] != LEFT_OUT
    )
    agreed = [leaf for leaf, count in counts.items() if count >= books.agreeing_min]
    return agreed[0] if len(agreed) == 1 else None


def _counts(books: Books, key: bytes) -> bool:
    """Whether the party's result counts towards agreement."""
    return books.committee.is_member(key) and not books.is_banned(key)


def _request_rechecks(books: Books, task: Task, votes: _Votes, items: tuple[int, ...]) -> bool:
    """Ask the checkers that have not run all disputed `items` to run them. False if there are
    none."""
    draws_left = max(0, task.draws_max - len(task.verifiers))
    new_checkers = verification.list_pool(books, task)[:draws_left]
    earlier_checkers = [
        key for key in task.verifiers if key in task.works and task.works[key].output
    ]
    candidates = [key for key in (*earlier_checkers, *new_checkers) if not books.is_banned(key)]
    drawn = sorted(key for key in candidates if any(key not in votes[number] for number in items))
    if not drawn:
        return False
    task.spot.disputed = items
    for key in drawn:
        task.works.pop(key, None)
    books.emit(ItemsDisputed(task=task.id, round=task.round, items=items))
    verification.ask_verifiers(books, task, tuple(drawn), escalated=True)
    return True


# --- settlement --------------------------------------------------------------------------------


def _settle(
    books: Books, task: Task, votes: _Votes, agreed: dict[int, bytes], wrong: tuple[int, ...]
) -> None:
    """Pay the checkers that were right and fine whoever was outvoted. Then accept the result, or
    auction the task again if items are `wrong`.
    """
    executor = task.executor
    round_ = task.round
    assert executor is not None
    outvoted = [
        (party, leaf, result)
        for number, result in agreed.items()
        for party, leaf in sorted(votes[number].items())
        if sampling.is_contradiction(leaf, result)
    ]
    for key in task.verifiers:
        if key in task.works and task.works[key].commitment is None:
            note_refusal(books, task, key)
    _pay_verifiers(books, task, {party for party, _, _ in outvoted}, wrong)
    faults = _list_faults(books, task, outvoted)
    liars = [fault.party for fault in faults if strikes.is_repeated(books, task, fault)]
    task.spot = sampling.Spot()
    if wrong:
        settlement.settle_wrong(books, task, is_liar=executor in liars)
    for fault in faults:
        if fault.party not in liars:
            strikes.fine(books, task, fault)
    if wrong:
        retry_task(books, task, executor)
    else:
        settlement.settle_undisputed(books, task, settlement.compute_verdict(books, task))
    for liar in liars:
        slash(books, liar, task, round_)


def _is_rejection(outvoted: tuple[bytes, bytes, bytes]) -> bool:
    _party, leaf, _result = outvoted
    return leaf[0] == REJECTED


def _list_faults(
    books: Books, task: Task, outvoted: list[tuple[bytes, bytes, bytes]]
) -> list[strikes.ProvenFault]:
    """One fault for each outvoted party; a wrong output takes precedence over a rejection of the
    input. A party that gave an output for an item that the others rejected has no fault, because
    its machine may have higher limits."""
    fee = min(task.price, compute_check_fee(books.get_parameters(task), task.terms, task.budget))
    runs = _count_runs(task)
    faults = dict[bytes, strikes.ProvenFault]()
    for party, leaf, result in sorted(outvoted, key=_is_rejection):
        if party in faults or result[0] != OUTPUT:
            continue
        earned = sampling.compute_sample_fee(fee, task.items, max(1, runs.get(party, 0)))
        fine = sampling.FINE_MULTIPLE * earned
        if party == task.executor:
            fine = sampling.compute_spot_fine(task.price, task.items)
        faults[party] = strikes.ProvenFault(
            party,
            output=leaf[-32:],
            result=result[-32:],
            is_rejection=leaf[0] == REJECTED,
            due=fine,
        )
    return list(faults.values())


def _pay_verifiers(books: Books, task: Task, unpaid: set[bytes], wrong: tuple[int, ...]) -> None:
    """Pay each checker for its runs, from the escrow beyond the budget and its bonus."""
    assert task.checking.checks
    rules = books.get_parameters(task)
    fee = compute_check_fee(rules, task.terms, task.budget)
    reserve = compute_executor_escrow(rules, task.terms, task.budget)
    runs = {key: count for key, count in _count_runs(task).items() if key not in unpaid}
    parts: list[Part] = []
    for key, count in runs.items():
        flat_fee = sampling.compute_sample_fee(fee, task.items, count)
        paid = metering.bill_sample(books, task, key, count, flat_fee, task.escrow - reserve)
        task.escrow -= paid
        parts.append((task.requester, "escrow", key, "free", paid))
    books.emit(
        SpotChecked(
            task=task.id,
            round=task.round,
            checks=task.checking.checks,
            verifiers=tuple(sorted(runs)),
            runs=sum(runs.values()),
            wrong=wrong,
            moves=compute_moves(*parts),
        )
    )
