"""Folds facts (ledger events) into one row per task.

In the code, `requester` is the buyer, `executor` or `winner` the seller, and `verifiers` the
checkers.

The ledger's database and `document.py` both use this fold.

A row is the current summary of one task; to fold a fact is to update the row with it. A round is
one auction of the task with the winner's attempt at the work. The result is checked by nodes that
run the task again, by a panel of judges that score it, by a vote among several sellers, or by the
buyer. Agreed time is the clock that the committee's members share.
"""

from typing import Any

import msgspec

from crdt import facts
from crdt.facts import Fact
from econode.formats import failure_codes
from econode.formats.pack_format import compute_item_bytes


class TaskRow(msgspec.Struct, frozen=True):
    """The summary of one task. Times are agreed time.

    - `price`: what the winner is paid.
    - `verifiers`, `holders`: the concatenated public keys of the checkers drawn in the present
      round, and of the nodes that store the output.
    - `reason`: what went wrong last, in words; empty once the task is settled.
    - `progress_ppm`: the progress that the seller reports.
    - `scores`: the scores of the present round's judges, each as a key and one byte. In a vote,
      each byte is the percentage of that voter's answers with which the others agree.
    - `score`: the judges' median, if they reached one. In a vote, how sure the result is, in
      percent.
    - `items`: the number of inputs. With more than one, the amounts are those of all inputs.
    - `spot_checks`: the field `checks` of the task's terms, if it is set. The output of such a task
      is shown only once it has passed those checks.
    """

    task: bytes
    requester: bytes
    capability: bytes
    state: str
    round: int
    budget: int
    winner: bytes | None
    price: int | None
    grade: str | None
    output: bytes | None
    opened_ms: int
    ended_ms: int | None
    input: bytes
    input_bytes: int
    deadline_ms: int
    verifiers: bytes
    holders: bytes
    output_bytes: int
    reason: str
    verification: str
    progress_ppm: int
    scores: bytes
    score: int | None
    items: int = 1
    spot_checks: str = ""

    @property
    def item_bytes(self) -> int:
        """The mean size of the task's inputs."""
        return compute_item_bytes(self.input_bytes, self.items)


STATES = (
    *("opened", "bidding", "working", "verifying", "delivered", "accepted"),
    *("settled", "failed", "cancelled"),
)
"""A task's states. In `delivered`, the buyer may decide how much of the price to pay."""
ENDED_STATES = ("settled", "failed", "cancelled")
REJECTED = "the input was rejected: "
"""The start of the `reason` of a task whose program rejected its input. The program's error code
follows.
"""
NOT_REPRODUCIBLE = "not reproducible: runs of the same input differ beyond the tolerance"
"""The reason of a task with a tolerance whose result has no majority."""
NO_BID = "no bid that counts"

_NO_SELLER_FREE = "no agent was free before the deadline"
_SELLER_SILENT = "the executor gave no result in time"
_RUN_FAILED = "the executor's capability failed: "
_TOO_FEW_ANSWERS = "too few agents gave answers"
_LAST_ANSWER = f"{_TOO_FEW_ANSWERS}; the last one: "
_TOO_FEW_SCORES = "too few scores"
_TOO_FEW_IDENTICAL = "too few identical results"
_WRONG_SAMPLE = "spot checks found a wrong result"
_WRONG_RESULT = "checks found a wrong result"
_LOW_SCORE = "the judges' median is "
_KEY_WITHHELD = "its requester gave agents no key to the sealed input"
_CANCELLED = "cancelled by its requester"
_SELLERS_LEFT = "the agents that could do it, or check it, have stopped or withdrawn their offers"
_CODES = {
    REJECTED: failure_codes.INPUT_REJECTED,
    NOT_REPRODUCIBLE: failure_codes.NOT_REPRODUCIBLE,
    NO_BID: failure_codes.NO_BID,
    _NO_SELLER_FREE: failure_codes.NO_SELLER_FREE,
    _SELLERS_LEFT: failure_codes.SELLERS_LEFT,
    _SELLER_SILENT: failure_codes.SELLER_SILENT,
    _RUN_FAILED + "withdrawn": failure_codes.SELLER_WITHDREW,
    _RUN_FAILED + "unreachable": failure_codes.SELLER_UNREACHABLE,
    _RUN_FAILED + "crashed": failure_codes.RUN_CRASHED,
    _RUN_FAILED + "invalid_answers": failure_codes.INVALID_ANSWERS,
    _RUN_FAILED: failure_codes.RUN_FAILED,
    _LAST_ANSWER + "invalid_answers": failure_codes.INVALID_ANSWERS,
    _TOO_FEW_ANSWERS: failure_codes.TOO_FEW_ANSWERS,
    _TOO_FEW_SCORES: failure_codes.TOO_FEW_SCORES,
    _TOO_FEW_IDENTICAL: failure_codes.TOO_FEW_IDENTICAL,
    _WRONG_SAMPLE: failure_codes.WRONG_RESULT,
    _WRONG_RESULT: failure_codes.WRONG_RESULT,
    _LOW_SCORE: failure_codes.LOW_SCORE,
    _KEY_WITHHELD: failure_codes.KEY_WITHHELD,
    _CANCELLED: failure_codes.CANCELLED,
}
"""The code for each beginning of a row's `reason`. The first match counts."""
_PERCENT_PPM = 10_000
_SCORE_BYTES = 33


def find_failure_code(row: TaskRow) -> str:
    """The stable failure code for the row's `reason`; empty if the task had no failure. Also
    recognises the wordings that earlier releases stored.
    """
    code = next(
        (candidate for prefix, candidate in _CODES.items() if row.reason.startswith(prefix)), ""
    )
    return failure_codes.choose_code(code, row.reason)


def get_task(fact: Fact) -> bytes | None:
    """The task that a fact is about, or None."""
    return fact.subject if fact.topic == "task" else None


_NO_AGREEMENT: dict[str, Any] = {
    "winner": None,
    "price": None,
    "verifiers": b"",
    "output": None,
    "output_bytes": 0,
    "holders": b"",
    "progress_ppm": 0,
    "scores": b"",
    "score": None,
}
"""The fields of a row that are reset when a new round begins."""


def fold_task(row: TaskRow | None, fact: Fact, time_ms: int) -> TaskRow | None:
    """The row after `fact`, which happened at agreed time `time_ms`.

    `row` is the task's row so far. A fact about a task that was never opened, or has ended,
    changes nothing.
    """
    if row is not None and row.state in ENDED_STATES:
        return row
    if isinstance(fact, facts.TaskOpened):
        return _open_row(fact, time_ms)
    return None if row is None else _change_row(row, fact, time_ms)


def _change_row(row: TaskRow, fact: Fact, time_ms: int) -> TaskRow:  # noqa: C901 (one branch for each type)
    replace = msgspec.structs.replace
    match fact:
        case facts.BiddingOpened(round=number):
            return replace(row, state="bidding", round=number, **_NO_AGREEMENT)
        case facts.Awarded(winner=winner, price=price):
            return replace(row, state="working", winner=winner, price=price, reason="")
        case facts.Metered(party=party, price=price) if party == row.winner:
            return replace(row, price=price)
        case facts.Unsold(busy=True):
            return replace(row, state="opened")
        case facts.InputRejected(code=code):
            return replace(row, reason=REJECTED + code)
        case facts.Unsold():
            return replace(row, state="opened", reason=NO_BID)
        case facts.Undecided():
            is_scored = row.verification == "judged" and not row.spot_checks
            few = _TOO_FEW_SCORES if is_scored else _TOO_FEW_IDENTICAL
            return replace(row, state="opened", reason=row.reason or few)
        case facts.Progressed(progress_ppm=progress_ppm):
            return replace(row, progress_ppm=progress_ppm)
        case facts.OutputHeld(output=output, output_bytes=size, holders=holders) if (
            not row.spot_checks
        ):
            state = "verifying" if fact.deadline_ms is None else "delivered"
            held = b"".join(holders)
            return replace(row, state=state, output=output, output_bytes=size, holders=held)
        case facts.ScoreRevealed(party=judge, score=score):
            # When more judges are drawn, the earlier judges reveal their scores again.
            entry = judge + bytes([score])
            return row if entry in row.scores else replace(row, scores=row.scores + entry)
        case facts.Judged(score=score):
            return replace(row, score=score)
        case facts.WorkFailed(party=party, reason=reason) if party == row.winner:
            return replace(row, reason=_RUN_FAILED + reason)
        case facts.WorkFailed(reason=reason) if row.verification == "votes":
            return replace(row, reason=_LAST_ANSWER + reason)
        case facts.SpotChecked(wrong=(_, *_), checks=checks):
            is_sample = checks.startswith("spot")
            return replace(row, reason=_WRONG_SAMPLE if is_sample else _WRONG_RESULT)
        case facts.NotReproduced():
            return replace(row, reason=NOT_REPRODUCIBLE)
        case facts.KeyWithheld():
            return replace(row, reason=_KEY_WITHHELD)
        case facts.VerifiersDrawn(verifiers=drawn, round=number):
            # A node that checked a sample may be drawn again for a disputed input; list it once.
            all_drawn = row.verifiers + b"".join(key for key in drawn if key not in row.verifiers)
            return replace(row, state="verifying", round=number, verifiers=all_drawn)
        case facts.AnswersCounted(seats=seats, sure_ppm=sure_ppm):
            shares = (seat.party + bytes([seat.agreed_ppm // _PERCENT_PPM]) for seat in seats)
            return replace(row, scores=b"".join(shares), score=sure_ppm // _PERCENT_PPM)
        case facts.Accepted(output=output, output_bytes=size, holders=holders):
            held = b"".join(holders)
            return replace(row, state="accepted", output=output, output_bytes=size, holders=held)
        case facts.Settled(grade=grade):
            return replace(row, grade=grade, reason=row.reason or _explain(row, fact))
        case facts.TaskEnded(outcome=outcome, output=output):
            reason = _explain_end(row, fact)
            return replace(row, state=outcome, output=output, ended_ms=time_ms, reason=reason)
    return row


def _explain_end(row: TaskRow, fact: facts.TaskEnded) -> str:
    if fact.outcome != "failed":
        return _CANCELLED if fact.outcome == "cancelled" else ""
    if fact.deserted:
        return _SELLERS_LEFT
    if row.verification == "votes":
        return row.reason or _TOO_FEW_ANSWERS
    return row.reason or _NO_SELLER_FREE


def _explain(row: TaskRow, fact: facts.Settled) -> str:
    """The reason for a poor grade, for a row that has no reason yet."""
    if fact.grade != "poor":
        return ""
    if row.output is None:
        return _SELLER_SILENT
    if row.score is not None:
        return f"{_LOW_SCORE}{row.score}"
    return ""


def _open_row(fact: facts.TaskOpened, time_ms: int) -> TaskRow:
    return TaskRow(
        task=fact.task,
        requester=fact.requester,
        capability=fact.capability,
        state="opened",
        round=0,
        budget=fact.budget,
        winner=None,
        price=None,
        grade=None,
        output=None,
        opened_ms=time_ms,
        ended_ms=None,
        input=fact.input,
        input_bytes=fact.input_bytes,
        deadline_ms=fact.deadline_ms,
        verifiers=b"",
        holders=b"",
        output_bytes=0,
        reason="",
        verification=fact.terms.verification if fact.terms.checks else fact.verification,
        progress_ppm=0,
        scores=b"",
        score=None,
        items=fact.terms.items or 1,
        spot_checks=fact.terms.checks or "",
    )


def drop_repeated_scores(row: TaskRow) -> TaskRow:
    """Remove duplicate scores. Earlier releases listed a judge twice after a second draw."""
    scores = row.scores if isinstance(row.scores, bytes) else b""  # a damaged file holds anything
    entries = (
        scores[offset : offset + _SCORE_BYTES] for offset in range(0, len(scores), _SCORE_BYTES)
    )
    unique = b"".join(dict.fromkeys(entries))
    if unique == scores:
        return row
    return msgspec.structs.replace(row, scores=unique)
