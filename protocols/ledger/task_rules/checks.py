"""Time limits and heartbeats of a task's checkers, judges and voters. Heartbeats exist from version
5 of the rules on.

A checker is drawn without being asked: it may be busy, and the run may be long. So it gets as much
time as the whole task had, and sends heartbeats to show that it is alive. A checker that falls
silent is dropped while the others go on. Heartbeats do not prove that a checker works, so one whose
result is not essential ("dispensable") gets only a few times the seller's run time.
"""

from collections.abc import Iterable

from msgspec import UNSET, UnsetType

from crdt.facts import Phase, Progressed, VerifiersDrawn
from protocols.ledger.books import Books
from protocols.ledger.refused import OperationRefused
from protocols.ledger.task_model import Task
from protocols.ledger.task_rules.slashing import pause
from protocols.ledger.task_stages import enter_stage
from protocols.ledger.task_terms import compute_beat_ms, compute_key_ms

BEATS_PER_INTERVAL_MAX = 4
"""The most heartbeats accepted in one interval, since each is recorded in the log."""
REFUSAL_MS = 600_000
"""For this long after a checker gave no result, it is drawn only after the other checkers."""
WAIT_MS_MAX = 24 * 3_600_000
"""The longest wait for a check, unless the seller's run, or the time limit that the buyer set for
it, calls for more."""
TIMEOUT_RUNS = 4
"""A dispensable checker gets this many times the longer of the seller's run time and
`work_phase_ms`."""
UNSURE_FACTOR = 15
"""A dispensable checker's time is multiplied by this if its result may still be needed to outvote a
lying checker."""


def begin_checks(
    books: Books,
    task: Task,
    stage: Phase,
    drawn: tuple[bytes, ...],
    duration_ms: int,
    *,
    has_substitutes: bool = False,
) -> None:
    """Wait at least `duration_ms` for the `drawn` checkers to commit to their results.
    `has_substitutes` says that enough others can be drawn if these give no result, which allows a
    shorter wait."""
    if not task.rules.heartbeats:
        enter_stage(books, task, stage, drawn, duration_ms)
        return
    if not task.checking.is_voted or task.has_open_lease:
        full_wait_ms = 0 if has_substitutes else min(task.deadline_ms - task.opened_ms, WAIT_MS_MAX)
        duration_ms = max(duration_ms, full_wait_ms, _compute_timeout_ms(books, task))
    task.checks_ms = books.time_ms + duration_ms
    task.beats = dict.fromkeys(
        drawn, books.time_ms + compute_key_ms(books.get_parameters(task), task.terms)
    )
    _wait_for(books, task, stage, drawn)


def ask_drawn(
    books: Books,
    task: Task,
    drawn: tuple[bytes, ...],
    duration_ms: int,
    *,
    escalated: bool,
    has_substitutes: bool = False,
) -> None:
    """Begin the checks of the checkers, judges or voters in `drawn`, and record the draw."""
    stage: Phase = "extra_commit" if escalated else "work_commit"
    begin_checks(books, task, stage, drawn, duration_ms, has_substitutes=has_substitutes)
    books.emit(
        VerifiersDrawn(
            task=task.id,
            round=task.round,
            seed=books.seed,
            verifiers=drawn,
            escalated=escalated,
            deadline_ms=task.result_due_ms,
        )
    )


def shorten_wait(books: Books, task: Task, *, is_sure: bool = False) -> None:
    """Shorten the wait for the remaining checkers, once enough results are committed to decide.
    `is_sure` says that the results suffice even if every member that may be faulty has lied; liars
    tend to answer first, since they need no run."""
    if task.rules.heartbeats and task.waiting:
        remaining_ms = _compute_timeout_ms(books, task) * (1 if is_sure else UNSURE_FACTOR)
        task.checks_ms = min(task.checks_ms, books.time_ms + remaining_ms)
        reschedule(books, task)


def is_alive(books: Books, task: Task, party: bytes) -> bool:
    """Whether a checker's last heartbeat is recent enough that its next is not due by the stage's
    deadline."""
    if party not in task.beats:
        return False
    next_beat_ms = task.beats[party] + compute_beat_ms(books.get_parameters(task), task)
    return next_beat_ms > task.stage_deadline_ms


def record_heartbeat(books: Books, task: Task, signer: bytes) -> None:
    """Record a drawn checker's heartbeat. Raises OperationRefused."""
    interval_ms = compute_beat_ms(books.get_parameters(task), task)
    if task.stage not in ("work_commit", "extra_commit") or signer not in task.waiting:
        raise OperationRefused("too_late")
    if books.time_ms >= task.checks_ms:
        raise OperationRefused("too_late")
    if task.terms.sealed and signer not in task.keys:
        raise OperationRefused("too_early")
    if books.time_ms < task.beats[signer] + interval_ms // BEATS_PER_INTERVAL_MAX:
        raise OperationRefused("too_early")
    task.beats[signer] = books.time_ms
    reschedule(books, task)
    emit_heartbeat(books, task, min(books.time_ms + interval_ms, task.checks_ms), signer)


def emit_heartbeat(books: Books, task: Task, due_ms: int, party: bytes | UnsetType = UNSET) -> None:
    """Record a heartbeat of the seller, or of the drawn `party`. The next is due at `due_ms`."""
    books.emit(
        Progressed(
            task=task.id,
            round=task.round,
            progress_ppm=task.progress_ppm,
            deadline_ms=due_ms,
            party=party,
        )
    )


def reschedule(books: Books, task: Task) -> None:
    """Update the stage's deadline after a change of `task.beats`. The stage stays overdue while
    another checker is late.
    """
    assert task.stage != "queued"
    if _compute_due_ms(books, task, task.waiting) != task.stage_deadline_ms:
        _wait_for(books, task, task.stage, tuple(task.waiting))


def drop_silent(books: Books, task: Task) -> bool:
    """Drop the checkers whose heartbeats are late. True if the stage goes on with the others."""
    if task.stage not in ("work_commit", "extra_commit") or not task.rules.heartbeats:
        return False
    if task.stage_deadline_ms >= task.checks_ms:
        return False
    alive = tuple(key for key in task.waiting if is_alive(books, task, key))
    lacks_key = task.terms.sealed and any(key not in task.keys for key in task.waiting)
    if not alive or lacks_key:
        return False
    for key in task.waiting:
        if key not in alive and not (task.terms.votes and task.terms.votes.invited):
            pause(books, key)
            note_refusal(books, task, key)
    _wait_for(books, task, task.stage, alive)
    return True


def note_refusal(books: Books, task: Task, party: bytes) -> None:
    """Record that a checker gave no result, so that it is drawn after the others for REFUSAL_MS."""
    if task.rules.check_fees and task.checking.reruns and party in task.verifiers:
        books.agents[party].refused_ms = books.time_ms


def has_refused(books: Books, key: bytes) -> bool:
    refused_ms = books.agents[key].refused_ms
    return refused_ms is not None and books.time_ms < refused_ms + REFUSAL_MS


def _compute_timeout_ms(books: Books, task: Task) -> int:
    """The time limit for a dispensable checker. A voted task has no single run, so the time since
    its opening is used as the run time.
    """
    parameters = books.get_parameters(task)
    ended_ms = task.committed_ms
    run_ms = books.time_ms - task.opened_ms if ended_ms is None else ended_ms - task.awarded_ms
    return TIMEOUT_RUNS * max(run_ms, parameters.work_phase_ms) + compute_key_ms(
        parameters, task.terms
    )


def _wait_for(books: Books, task: Task, stage: Phase, parties: tuple[bytes, ...]) -> None:
    enter_stage(books, task, stage, parties, _compute_due_ms(books, task, parties) - books.time_ms)


def _compute_due_ms(books: Books, task: Task, parties: Iterable[bytes]) -> int:
    """When the next heartbeat, or else the results, are due."""
    interval_ms = compute_beat_ms(books.get_parameters(task), task)
    return min([task.checks_ms, *(task.beats[key] + interval_ms for key in parties)])
