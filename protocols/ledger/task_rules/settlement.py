"""Settles tasks: grades the seller (`executor`), and pays or burns the escrow and the deposit.

- Excellent: right and within half of the allowed time (the lease); paid with a bonus.
- Satisfactory: right; paid.
- Poor: late or only partly useful, and paid in part; or failed or missed a deadline, and not paid.
  A share of the task deposit burns.
- Byzantine: revealed a result that is proven wrong; not paid, and deposit and bond burn.

From version 5 on, a first wrong result is poor and fined instead (`strikes.py`), and neither
lateness nor a reported failure burns anything.

To burn credits is to destroy them. A pack is a task with many inputs (items). "Version" means the
version of the rules.
"""

from dataclasses import dataclass, replace

from msgspec import UNSET

from crdt.facts import COMMON, Accepted, Grade, InputRejected, Move, Settled, Undecided
from crdt.facts.tasks import PackRoot
from crdt.reputation import compute_allowance
from protocols.genesis import PPM, Parameters
from protocols.ledger.amounts import compute_moves, compute_share
from protocols.ledger.books import Books
from protocols.ledger.task_model import Task, get_result
from protocols.ledger.task_rules import metering, packs, strikes
from protocols.ledger.task_rules.bidding import retry_task
from protocols.ledger.task_rules.checks import note_refusal
from protocols.ledger.task_rules.endings import end_task
from protocols.ledger.task_rules.sealed import is_unreadable
from protocols.ledger.task_rules.slashing import compute_fine_moves, slash
from protocols.ledger.task_terms import compute_bonus, compute_check_fee, compute_executor_escrow

Result = tuple[bytes, int]
"""Digest and size of an output."""


@dataclass(frozen=True, slots=True)
class SellerGrade:
    """A seller's grade, with the shares of the price that are paid and burned, and the share of its
    deposit that burns.
    """

    grade: Grade
    paid_ppm: int = PPM
    burned_ppm: int = 0
    slash_ppm: int = 0
    burns_bonus: bool = False

    def degrade(self, rules: Parameters) -> SellerGrade:
        """The same result graded poor, and paid in part."""
        return SellerGrade("poor", paid_ppm=rules.poor_pay_ppm, slash_ppm=rules.failure_slash_ppm)

    def dispute(self, paid_ppm: int) -> SellerGrade:
        """The verdict if the buyer pays only `paid_ppm`, without proof of a fault. The rest of the
        price burns, and the seller keeps its deposit. An excellent result's bonus burns too, so
        that the buyer saves nothing by disputing."""
        if paid_ppm == PPM:
            return self
        paid = compute_share(self.paid_ppm, paid_ppm)
        return replace(
            self,
            grade="poor",
            paid_ppm=paid,
            burned_ppm=self.paid_ppm - paid,
            slash_ppm=0,
            burns_bonus=self.grade == "excellent",
        )


def compute_verdict(books: Books, task: Task, *, is_excellent: bool = True) -> SellerGrade:
    """Grade a right result by its time: poor within the grace period after the lease, and excellent
    within half of the lease (if `is_excellent`).
    """
    assert task.committed_ms is not None
    if task.terms.grace_ms and task.committed_ms > task.lease_ms:
        late = SellerGrade("poor").degrade(books.get_parameters(task))
        return replace(late, slash_ppm=0) if task.rules.free_failures else late
    taken_ms, lease_ms = task.committed_ms - task.awarded_ms, task.lease_ms - task.awarded_ms
    return SellerGrade("excellent" if is_excellent and 2 * taken_ms <= lease_ms else "satisfactory")


def settle_poor(books: Books, task: Task, slash_ppm: int) -> None:
    """Grade the seller poor: `slash_ppm` of its task deposit burns, and it is not paid."""
    _pay(books, task, SellerGrade("poor", paid_ppm=0, slash_ppm=slash_ppm))


def settle_unopened(books: Books, task: Task) -> Grade:
    """Settle with a seller that did not reveal a result that was being checked.

    From version 5 on, if the task is checked only by chance, the seller is also fined the price
    divided by that chance. It learns of the check before it must reveal, so it could otherwise lie
    and reveal only the results that go unchecked.
    """
    assert task.executor is not None
    is_sampled = task.rules.covered_samples and task.terms.audit_ppm < PPM
    fine = task.price * PPM // task.terms.audit_ppm if is_sampled else 0
    verdict = SellerGrade("poor", paid_ppm=0, slash_ppm=books.parameters.timeout_slash_ppm)
    return _pay(books, task, verdict, compute_fine_moves(books, task.executor, fine))


def settle_undelivered(books: Books, task: Task) -> None:
    """Grade poor and fine a seller that did not deliver its result after checkers ran their
    samples."""
    executor = task.executor
    assert executor is not None
    fine, slash_ppm = task.checking.compute_withholding(books.parameters, task)
    if not fine and task.rules.excused_lateness:  # where a lie is not fined, silence hides nothing
        slash_ppm = 0
    from_deposit = min(fine, task.deposit)
    task.deposit -= from_deposit
    moves = compute_moves((executor, "locked", COMMON, "burned", from_deposit))
    moves += compute_fine_moves(books, executor, fine - from_deposit)
    _pay(books, task, SellerGrade("poor", paid_ppm=0, slash_ppm=slash_ppm), moves)


def settle_wrong(books: Books, task: Task, *, is_liar: bool) -> Grade:
    """Settle with a seller whose result the checkers outvoted: it is not paid. If it `is_liar`, it
    is graded byzantine and its deposit burns."""
    if is_liar:
        return _pay(books, task, SellerGrade("byzantine", paid_ppm=0, slash_ppm=PPM))
    return _pay(books, task, SellerGrade("poor", paid_ppm=0))


def settle_refused(books: Books, task: Task) -> None:
    """Fail a task whose result only the buyer rejects, after checks by non-members. The buyer has
    the output, so the price burns.
    """
    _pay(books, task, compute_verdict(books, task).dispute(0))
    _end_settled(books, task, output=None, right=[], winner=None)


def settle_unreproduced(books: Books, task: Task, *, is_outvoted: bool) -> None:
    """Fail a task that is checked within a tolerance and whose result no majority confirms. The
    seller is paid, unless the checkers agree on another result (`is_outvoted`): then the price
    burns. In both cases any bonus burns, so that a buyer cannot save it by rejecting honest checks.
    """
    assert task.executor is not None
    _drop_left_out(task, task.works[task.executor].pack)
    verdict = compute_verdict(books, task)
    if is_outvoted:
        verdict = verdict.dispute(0)
    elif verdict.grade == "excellent":
        verdict = SellerGrade("satisfactory", burns_bonus=True)
    _pay(books, task, verdict)
    _end_settled(books, task, output=None, right=[], winner=None)


def fail_round(books: Books, task: Task, slash_ppm: int) -> None:
    """Grade poor a seller that gave no usable result, and retry the task without that seller."""
    executor = task.executor
    settle_poor(books, task, slash_ppm)
    retry_task(books, task, executor)


def fail_judged(books: Books, task: Task, judges: tuple[bytes, ...]) -> None:
    """Fail a round whose result the judges found useless. The judges are paid from the escrow for
    later rounds.

    The seller loses as much of its deposit as for a timeout, which is more than for a reported
    failure. A member that failed may be replaced on the next panel by another account of its owner,
    and that account's fee must not make a useless result profitable.
    """
    executor = task.executor
    fee = compute_check_fee(books.get_parameters(task), task.terms, task.budget)
    reserve = compute_executor_escrow(books.get_parameters(task), task.terms, task.budget)
    fees = compute_moves(*metering.pay_checkers(books, task, judges, fee, reserve))
    task.draws_max -= len(judges)
    _pay(
        books,
        task,
        SellerGrade("poor", paid_ppm=0, slash_ppm=books.parameters.timeout_slash_ppm),
        fees,
    )
    retry_task(books, task, executor)


def end_undecided(
    books: Books, task: Task, *, is_disputed: bool = False, is_unable: bool = False
) -> None:
    """End a round without grading anybody: no result has enough agreement, and no lie is proven.

    The retry excludes the seller if results differ (the seller's may be the wrong one), if it could
    not read the input, or if it `is_unable` to get a file. `is_disputed` says that the results of a
    sampled item differ.
    """
    executor = _end_agreement(books, task)
    moves = compute_moves((executor, "locked", executor, "free", task.deposit))
    books.emit(Undecided(task=task.id, round=task.round, executor=executor, moves=moves))
    results_differ = is_disputed or task.checking.has_rival_outputs(task)
    is_excluded = results_differ or is_unable or is_unreadable(task, executor)
    retry_task(books, task, executor if is_excluded else None)


def settle(books: Books, task: Task, result: Result, holders: tuple[bytes, ...]) -> None:
    """End a task on whose `result` the `holders` agree; it may be a rejection of the input. Pay the
    parties that were right, and punish those that revealed another result.
    """
    code = next((code for key in holders if (code := task.works[key].rejection)), None)
    agreed = task.works[holders[0]]
    if code is None:
        _accept(books, task, result, holders, agreed.pack)
    else:
        _reject(books, task, code, holders, checked=True)
    wrong = [
        party
        for party, work in sorted(task.works.items())
        if work.output is not None
        and ((work.output, work.output_bytes), work.pack) != (result, agreed.pack)
    ]
    # If the agreed result rejects the input, a party with an output is not paid but not punished:
    # its machine may have higher limits.
    guilty = [party for party in wrong if code is None and packs.is_lie(task.works[party], agreed)]
    faults = [strikes.make_fault(books, task, party, result[0]) for party in guilty]
    liars = [fault.party for fault in faults if strikes.is_repeated(books, task, fault)]
    executor = task.executor
    assert executor is not None
    differing = [party for party in wrong if agreed.pack and party not in guilty]
    for party in differing:
        note_refusal(books, task, party)
    # Burn the price, or a buyer could avoid paying by including an item on which machines differ.
    if executor in differing:
        grade = _pay(books, task, SellerGrade("poor", paid_ppm=0, burned_ppm=PPM))
    elif executor in wrong:
        grade = settle_wrong(books, task, is_liar=executor in liars)
    elif task.works[executor].output is None:
        grade = settle_unopened(books, task)
    else:
        grade = _pay(books, task, compute_verdict(books, task, is_excellent=code is None))
    for fault in faults:
        if fault.party not in liars:
            strikes.fine(books, task, fault)
    right = [key for key in holders if key in task.verifiers]
    output = result[0] if code is None else None
    winner = executor if grade == "excellent" else None
    _end_settled(books, task, output, right, winner, agreed.pack)
    for liar in liars:
        slash(books, liar, task, task.round)


def end_rejected(books: Books, task: Task, code: str) -> None:
    """Fail a task whose seller rejected the input, where no checker verifies the rejection. The
    seller is neither paid nor graded."""
    executor = _end_agreement(books, task)
    moves = compute_moves((executor, "locked", executor, "free", task.deposit))
    _reject(books, task, code, (executor,), checked=False)
    books.emit(Undecided(task=task.id, round=task.round, executor=executor, moves=moves))
    _end_settled(books, task, output=None, right=[], winner=None)


def settle_undisputed(
    books: Books, task: Task, verdict: SellerGrade, judges: tuple[bytes, ...] = ()
) -> None:
    """Accept the seller's output, pay it by `verdict`, pay the `judges`, and end the task."""
    result = get_result(task)
    executor = task.executor
    assert result is not None
    assert executor is not None
    _accept(books, task, result, task.holders, task.works[executor].pack)
    _pay(books, task, verdict)
    winner = executor if verdict.grade == "excellent" else None
    _end_settled(books, task, result[0], list(judges), winner)


def _accept(
    books: Books, task: Task, result: Result, holders: tuple[bytes, ...], pack: PackRoot | None
) -> None:
    output, output_bytes = result
    _drop_left_out(task, pack)
    if task.checking.is_unchecked and not task.answer_ppm:
        pack = None  # nobody but the seller has vouched for the root
    books.emit(
        Accepted(
            task=task.id,
            round=task.round,
            output=output,
            output_bytes=output_bytes,
            holders=holders,
            pack=pack or UNSET,
            items=task.terms.items,
        )
    )


def _drop_left_out(task: Task, pack: PackRoot | None) -> None:
    """Reduce the price by the share of a pack's items that the seller did not run."""
    if not metering.is_paid_by_time(task, task.executor):
        task.price = packs.prorate(task, pack, task.price)
    metering.drop_left_out(task, pack)


def _reject(
    books: Books, task: Task, code: str, parties: tuple[bytes, ...], *, checked: bool
) -> None:
    books.emit(
        InputRejected(task=task.id, round=task.round, code=code, parties=parties, checked=checked)
    )


def _pay(books: Books, task: Task, verdict: SellerGrade, moves: tuple[Move, ...] = ()) -> Grade:
    """Grade and pay the seller. The buyer is the rater, and its standing bond limits the weight of
    its ratings. `moves` are further payments to record in the same fact.
    """
    executor = _end_agreement(books, task)
    is_charged = verdict.paid_ppm + verdict.burned_ppm > 0
    price = metering.bill_executor(books, task) if is_charged else task.price
    paid = compute_share(price, verdict.paid_ppm)
    burned = compute_share(price, verdict.paid_ppm + verdict.burned_ppm) - paid
    bonus = 0
    if verdict.grade == "excellent":
        bonus = compute_bonus(books.get_parameters(task), task.terms, price)
    if verdict.burns_bonus:
        burned += compute_bonus(books.get_parameters(task), task.terms, price)
    slashed = compute_share(task.deposit, verdict.slash_ppm)
    task.escrow -= paid + bonus + burned
    bond = books.get_standing_bond(task.requester)
    books.emit(
        Settled(
            task=task.id,
            round=task.round,
            executor=executor,
            grade=verdict.grade,
            price=paid,
            rater=task.requester,
            allowance=compute_allowance(bond, books.parameters.bond_min),
            moves=moves
            + compute_moves(
                (task.requester, "escrow", executor, "free", paid + bonus),
                (task.requester, "escrow", COMMON, "burned", burned),
                (executor, "locked", COMMON, "burned", slashed),
                (executor, "locked", executor, "free", task.deposit - slashed),
            ),
        )
    )
    return verdict.grade


def _end_settled(
    books: Books,
    task: Task,
    output: bytes | None,
    right: list[bytes],
    winner: bytes | None,
    pack: PackRoot | None = None,
) -> None:
    """Pay the checkers that were right and give the rest of the escrow back. Without an output the
    task has failed.
    """
    fee = packs.prorate(
        task, pack, compute_check_fee(books.get_parameters(task), task.terms, task.budget)
    )
    moves = compute_moves(*metering.pay_checkers(books, task, right, fee))
    moves += compute_moves((task.requester, "escrow", task.requester, "free", task.escrow))
    end_task(books, task, "settled" if output else "failed", moves, output=output, winner=winner)


def _end_agreement(books: Books, task: Task) -> bytes:
    """Release the seller's capacity for this task, and return the seller."""
    assert task.executor is not None
    books.agents[task.executor].active -= 1
    return task.executor
