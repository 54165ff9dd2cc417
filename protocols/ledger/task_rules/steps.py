"""Maps each way of checking a result, and each stage of a task, to the function that closes the
stage."""

from collections.abc import Callable
from functools import partial
from typing import get_args

from crdt.facts import Phase
from protocols.ledger.books import Books
from protocols.ledger.task_model import REVEAL_STAGES, Stage, Task
from protocols.ledger.task_rules import (
    bidding,
    outputs,
    panel,
    spot,
    tolerance,
    verification,
    votes,
)

_CloseStage = Callable[[Books, Task], None]


def _make_steps(
    commits: _CloseStage, reveals: _CloseStage, delivery: _CloseStage, acceptance: _CloseStage
) -> dict[Stage, _CloseStage]:
    return {
        "bid_commit": bidding.close_bids,
        "bid_reveal": bidding.award,
        "lease": verification.close_lease,
        "work_commit": commits,
        "extra_commit": commits,
        **dict.fromkeys(REVEAL_STAGES, reveals),
        "delivery": delivery,
        "acceptance": acceptance,
    }


def _close_votes(books: Books, task: Task) -> None:
    if votes.may_count(books, task):
        votes.close(books, task)
    else:
        books.schedule(task, books.time_ms + 1)


_make_full_check_steps = partial(
    _make_steps, verification.close_work, delivery=outputs.close_delivery
)
_make_spot_check_steps = partial(_make_steps, spot.close_commitments, delivery=spot.close_delivery)
STEPS: dict[str, dict[Stage, _CloseStage]] = {
    "exact": _make_full_check_steps(verification.evaluate, acceptance=outputs.close_acceptance),
    "judged": _make_full_check_steps(panel.evaluate, acceptance=outputs.close_acceptance),
    "votes": dict.fromkeys(get_args(Phase), _close_votes),
    "spot": _make_spot_check_steps(spot.evaluate, acceptance=spot.close_acceptance),
    "spot_by_workers": _make_spot_check_steps(
        spot.evaluate_workers, acceptance=spot.close_acceptance
    ),
    "all_within_tolerance": _make_spot_check_steps(
        tolerance.evaluate, acceptance=tolerance.close_acceptance
    ),
}
STEPS |= {"accepted": STEPS["exact"], "spot_within_tolerance": STEPS["all_within_tolerance"]}
