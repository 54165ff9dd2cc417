"""Takes an awarded task to its result: commitments, the draw of checkers, and their vote.

The seller (`executor`) commits to its result before its checkers (`verifiers`) are drawn, and all
commit ("seal") before anybody reveals ("opens"). So nobody can choose or copy its checkers. A
result is accepted when t = max(2, f+1) distinct members reveal it: one of them is honest.

Of the committee's members, f may be faulty. A round is one attempt to auction and run the task.
"Version" means the version of the rules.
"""

from crdt.facts import Phase, WorkClosed, WorkCommitted, WorkFailed, WorkRevealed
from crdt.facts.tasks import PackRoot
from protocols.auction.commit_reveal import (
    compute_draw,
    compute_pack_digest,
    compute_rejection_digest,
    compute_work_commitment,
)
from protocols.genesis import PPM
from protocols.ledger import lateness
from protocols.ledger.books import Books
from protocols.ledger.eligibility import list_eligible_members, select_able
from protocols.ledger.operations.operation import RevealWork, WorkCommitment, WorkOpening
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.operations.receipts import compute_digest_with_files
from protocols.ledger.refused import OperationRefused
from protocols.ledger.sampling import WORKERS_MAX
from protocols.ledger.task_model import COMMIT_STAGES, REVEAL_STAGES, CommittedWork, Task
from protocols.ledger.task_rules import metering
from protocols.ledger.task_rules.bidding import count_holders, find_round, retry_task
from protocols.ledger.task_rules.checks import (
    ask_drawn,
    has_refused,
    is_alive,
    note_refusal,
    shorten_wait,
)
from protocols.ledger.task_rules.outputs import begin_delivery
from protocols.ledger.task_rules.packs import check_opening
from protocols.ledger.task_rules.retries import note_failure
from protocols.ledger.task_rules.room import count_waves, draw_shortlist
from protocols.ledger.task_rules.sealed import (
    end_withheld,
    is_unreadable,
    may_agree,
    note_unreadable,
)
from protocols.ledger.task_rules.settlement import (
    Result,
    end_undecided,
    fail_round,
    settle,
    settle_unopened,
)
from protocols.ledger.task_rules.slashing import pause
from protocols.ledger.task_stages import enter_stage
from protocols.ledger.task_terms import compute_check_ms

NO_FILE = "file"
"""The failure reason of a seller that cannot fetch an input file, or cannot deliver an output
file."""


def commit_work(books: Books, signer: bytes, item: WorkCommitment) -> None:
    """Record a seller's or checker's commitment to its result, or its report of a failure. Raises
    OperationRefused."""
    task = find_round(books, item.task, item.round)
    if (item.commitment is None) == (item.failure is None):
        raise OperationRefused("commitment_or_failure")
    if item.commitment is not None and task.checking.is_voted:
        raise OperationRefused("answers_missing")
    is_delivering = task.stage == "delivery" and task.delivers_files and signer in task.waiting
    if is_delivering and item.failure == NO_FILE:
        # The seller is not fined: the buyer's input may have made the files too large for the
        # members to store.
        books.emit(WorkFailed(task=task.id, round=task.round, party=signer, reason=NO_FILE))
        end_undecided(books, task, is_unable=True)
        return
    if signer not in task.waiting or task.stage not in COMMIT_STAGES:
        raise OperationRefused(
            "too_late" if signer in (task.executor, *task.verifiers) else "not_drawn"
        )
    task.works[signer] = CommittedWork(item.commitment)
    if item.commitment is not None:
        books.emit(
            WorkCommitted(
                task=task.id,
                round=task.round,
                party=signer,
                commitment=item.commitment,
                run_us=item.run_us,
            )
        )
        metering.note_run(books, task, signer, item.run_us or 0)
    else:
        assert item.failure is not None
        books.emit(WorkFailed(task=task.id, round=task.round, party=signer, reason=item.failure))
        note_failure(books, task, signer, item.failure)
        note_unreadable(task, signer, item.failure)
        if task.stage == "lease" and task.terms.files and item.failure == NO_FILE:
            # The seller is not fined: no receipts show that members hold the files, so the buyer
            # may be withholding them.
            end_undecided(books, task, is_unable=True)
            return
    if task.stage == "lease":
        task.committed_ms = books.time_ms
    books.hear(task, signer)
    if task.checking.can_decide(books, task):
        committed_members = sum(
            books.committee.is_member(key) for key, work in task.works.items() if work.commitment
        )
        is_sure = (
            task.checking.reruns and committed_members >= books.agreeing_min + books.committee.f
        )
        shorten_wait(books, task, is_sure=is_sure)


def reveal_works(
    books: Books, ordered: OrderedOperation, body: RevealWork
) -> list[tuple[int, str]]:
    """Reveal committed results, each on its own. Raises OperationRefused for invalid receipts."""
    holders = count_holders(books, body.receipts)
    rejected = []
    for index, item in enumerate(body.works):
        try:
            _reveal_work(books, ordered.signer, item, holders)
        except OperationRefused as refused:
            rejected.append((index, refused.reason))
    return rejected


def _reveal_work(
    books: Books, signer: bytes, item: WorkOpening, holders_by_blob: dict[bytes, set[bytes]]
) -> None:
    """Record a revealed result. By signing it, the signer also states that it stores the output. In
    the delivery stage, f+1 members must have stated that. Raises OperationRefused."""
    task = find_round(books, item.task, item.round)
    is_delivery = task.stage == "delivery"
    receipt_digest = compute_digest_with_files(item.output) if task.delivers_files else item.output
    holders = holders_by_blob.get(receipt_digest, set())
    reveals_whole_result = task.checking.opening == "reveal_work"
    if not is_delivery and (task.stage not in REVEAL_STAGES or not reveals_whole_result):
        raise OperationRefused("too_early")
    if signer not in task.waiting:
        raise OperationRefused("nothing_to_reveal")
    check_opening(task, item.pack, is_rejection=bool(item.rejection))
    if item.rejection:
        rejection = (compute_rejection_digest(item.rejection), 0)
        if not task.rules.paid_rejections or (item.output, item.output_bytes) != rejection:
            raise OperationRefused("commitment_mismatch")
    elif is_delivery:
        holders = holders | ({signer} if books.committee.is_member(signer) else set())
        if len(holders) <= books.committee.f:
            raise OperationRefused("output_not_held")
    committee = books.committee
    pack = item.pack or None
    commitment = compute_work_commitment(
        committee.network,
        committee.id,
        task.id,
        task.round,
        signer,
        compute_pack_digest(item.output, pack) if pack else item.output,
        item.output_bytes,
        item.salt,
    )
    work = task.works[signer]
    if commitment != work.commitment:
        raise OperationRefused("commitment_mismatch")
    work.output = item.output
    work.output_bytes = item.output_bytes
    work.rejection = item.rejection or None
    work.pack = pack
    if is_delivery and not item.rejection:
        task.holders = tuple(sorted(holders))
    books.emit(
        WorkRevealed(
            task=task.id,
            round=task.round,
            party=signer,
            output=item.output,
            output_bytes=item.output_bytes,
        )
    )
    books.hear(task, signer)


def close_lease(books: Books, task: Task) -> None:
    """Close the seller's run: it committed to a result, reported a failure, or ran out of time."""
    executor = task.executor
    assert executor is not None
    work = task.works.get(executor)
    if end_withheld(books, task):
        return
    if is_unreadable(task, executor):
        end_undecided(books, task)
    elif work is None:
        pause(books, executor)
        # No deposit burns after a short silence: a buyer can set a lease or heartbeat interval that
        # an honest seller is likely to miss.
        silent_ms = task.stage_deadline_ms - task.beat_ms
        is_hurried = task.rules.heartbeats and silent_ms < books.parameters.work_phase_ms
        fail_round(books, task, 0 if is_hurried else lateness.get_silence_slash_ppm(books, task))
    elif work.commitment is None:
        # From version 5 on, reporting a failure costs nothing: the buyer's input may be the cause.
        fail_round(
            books, task, 0 if task.rules.free_failures else books.parameters.failure_slash_ppm
        )
    elif not task.checking.reruns or not _is_audited(books, task):
        begin_delivery(books, task)
    else:
        needed = books.agreeing_min - books.committee.is_member(executor)
        _draw(books, task, task.checking.count_first(needed), escalated=False)


def close_work(books: Books, task: Task) -> None:
    """Close the checkers' commit stage: await the reveals, or draw more checkers."""
    if end_withheld(books, task):
        return
    penalise_uncommitted(books, task)
    is_guarded = task.terms.sealed or task.rules.guarded_reveals
    if is_guarded and task.checking.reruns and not may_agree(books, task):
        if not _escalate_once(books, task):
            end_undecided(books, task)
        return
    if metering.needs_witnesses(books, task) and _escalate_once(books, task):
        return
    await_openings(books, task, books.get_parameters(task).reveal_phase_ms)


def penalise_uncommitted(books: Books, task: Task) -> None:
    """Penalise the checkers that have not committed to a result in time."""
    for verifier in tuple(task.waiting):
        if not is_alive(books, task, verifier):
            pause(books, verifier)
        note_refusal(books, task, verifier)


def await_openings(books: Books, task: Task, duration_ms: int) -> None:
    """Begin the reveal stage, for everybody who has committed to a result and not revealed it."""
    parties = [
        party
        for party, work in task.works.items()
        if work.commitment is not None and work.output is None and not books.is_banned(party)
    ]
    stage: Phase = "extra_reveal" if task.stage == "extra_commit" else "work_reveal"
    enter_stage(books, task, stage, parties, duration_ms)
    books.emit(WorkClosed(task=task.id, round=task.round, deadline_ms=task.stage_deadline_ms))


def penalise_unrevealed(books: Books, task: Task) -> None:
    """Penalise the parties that have not revealed their results in time."""
    for party in tuple(task.waiting):
        pause(books, party)
        note_refusal(books, task, party)
        task.works[party].commitment = None  # forbid a late reveal, made after seeing the others


def evaluate(books: Books, task: Task) -> None:
    """Close the reveal stage: accept a result, ask more members, or end the round undecided."""
    penalise_unrevealed(books, task)
    agreement = _find_agreement(books, task)
    if agreement is not None:
        # Count checkers' failures against them only now that others have agreed on a result: a
        # buyer can send an input that makes every checker fail.
        for party, work in task.works.items():
            if work.commitment is None:
                note_refusal(books, task, party)
        settle(books, task, *agreement)
        return
    if _escalate_once(books, task):
        return
    executor = task.executor
    assert executor is not None
    if task.works[executor].output is None:
        settle_unopened(books, task)
        retry_task(books, task, executor)
    else:
        end_undecided(books, task)


def _escalate_once(books: Books, task: Task) -> bool:
    """Draw all remaining checkers, unless this round has done so already. False if none is
    drawn."""
    return task.stage in ("work_commit", "work_reveal") and draw_remaining_checkers(books, task)


def draw_remaining_checkers(books: Books, task: Task) -> bool:
    """Draw all checkers that are left; False when none is."""
    if task.draws_max <= len(task.verifiers) or not list_pool(books, task):
        return False
    count = WORKERS_MAX if task.checking.draws_workers else books.committee.n
    _draw(books, task, count, escalated=True)
    return True


def _draw(books: Books, task: Task, count: int, *, escalated: bool) -> None:
    count = min(count, task.draws_max - len(task.verifiers))
    pool = list_pool(books, task)
    drawn = tuple(sorted(pool[: max(0, count)]))
    substitutes = [key for key in pool[len(drawn) : task.draws_max] if not books.agents[key].paused]
    has_others = len(substitutes) >= len(drawn) and not escalated
    ask_verifiers(books, task, drawn, escalated=escalated, has_substitutes=has_others)


def ask_verifiers(
    books: Books,
    task: Task,
    drawn: tuple[bytes, ...],
    *,
    escalated: bool,
    has_substitutes: bool = False,
) -> None:
    """Add the `drawn` accounts to the task's checkers, and wait for their commitments."""
    task.verifiers += tuple(key for key in drawn if key not in task.verifiers)
    # A checker does the seller's work again.
    duration_ms = compute_check_ms(books.get_parameters(task), task)
    ask_drawn(books, task, drawn, duration_ms, escalated=escalated, has_substitutes=has_substitutes)


def _is_audited(books: Books, task: Task) -> bool:
    """Whether this round is checked, with the probability `audit_ppm`. The draw's seed is the batch
    that holds the seller's commitment.
    """
    subject = b"audit" + task.id + task.round.to_bytes(2)
    drawn = int.from_bytes(compute_draw(books.seed, subject, b"")[:8])
    return drawn * PPM >> 64 < task.terms.audit_ppm


def list_pool(books: Books, task: Task) -> list[bytes]:
    """The checkers that may still be drawn, in the order of the draw.

    Paused sellers, and then those that failed this task, come last, so that a seller cannot recoup
    a failure by a check fee. From version 5 on, those that lately declined a check come next to
    last, and busy ones come after idle ones. Where both may check, members come before non-members.
    """
    subject, asked = task.id + task.round.to_bytes(2), {task.executor or b"", *task.verifiers}
    pool = []
    if task.checking.draws_members:
        members = list_eligible_members(books, task.capability, task.requester, None)
        pool = [
            k for k in select_able(books, members, task.capability, task.terms) if k not in asked
        ]
    if task.checking.draws_workers:
        pool += draw_shortlist(books, task, subject, asked.union(pool))
    pool.sort(
        key=lambda key: (
            key in task.excluded,
            books.agents[key].paused,
            task.rules.check_fees and has_refused(books, key),
            task.checking.draws_members and not books.committee.is_member(key),
            task.rules.waiting_for_room and count_waves(books, key, task.capability),
            compute_draw(books.seed, subject, key),
        )
    )
    return pool


def _find_agreement(books: Books, task: Task) -> tuple[Result, tuple[bytes, ...]] | None:
    """The result that t members revealed, and those members; None unless there is exactly one such
    result. With two, more than f members are lying, and neither result is safe to accept."""
    votes: dict[tuple[Result, PackRoot | None], list[bytes]] = {}
    for party, work in sorted(task.works.items()):
        counts = books.committee.is_member(party) and not books.is_banned(party)
        if work.output is not None and counts:
            votes.setdefault(((work.output, work.output_bytes), work.pack), []).append(party)
    agreed = [
        (result, tuple(parties))
        for (result, _), parties in votes.items()
        if len(parties) >= books.agreeing_min
    ]
    return agreed[0] if len(agreed) == 1 else None
