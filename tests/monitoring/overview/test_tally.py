"""Which credits count as fines, and how long the free ones last."""

import pytest
from msgspec.structs import replace

from crdt import facts
from crdt.moves import COMMON, Move
from crdt.tasks import REJECTED, TaskRow
from node.monitoring.overview.schemas import Period
from node.monitoring.overview.tally import (
    DAY_MS,
    RETENTION_MS,
    CreditTally,
    compute_runway_ms,
    join_periods,
)
from node.tasks.descriptions import find_grade

ME, SELLER, TASK = (bytes([n]) * 32 for n in (1, 2, 3))


def end(outcome, *moves):
    return facts.TaskEnded(task=TASK, outcome=outcome, output=None, moves=moves)


def test_a_burned_deposit_is_a_fine_and_a_burned_price_is_not():
    tally = CreditTally(ME)
    tally.add(end("settled", Move(ME, "locked", COMMON, "burned", 3)), 1)
    tally.add(end("settled", Move(ME, "escrow", COMMON, "burned", 10)), 2)
    tally.add(end("settled", Move(ME, "escrow", ME, "free", 99)), 3)
    tally.add(facts.Charged(moves=(Move(ME, "free", COMMON, "burned", 1),), operation=TASK), 4)
    assert join_periods([tally, tally]) == (Period(0, spent=22, fined=6, fees_spent=2),)
    tally.drop_expired(RETENTION_MS + DAY_MS)
    assert join_periods([tally]) == ()


def test_fees_are_counted_apart_from_work():
    tally = CreditTally(ME)
    moves = (
        Move(ME, "escrow", SELLER, "free", 10),
        Move(ME, "escrow", COMMON, "treasury", 1),
        Move(SELLER, "escrow", ME, "free", 20),
        Move(COMMON, "treasury", ME, "free", 3),
    )
    tally.add(end("settled", *moves), 1)
    assert join_periods([tally]) == (Period(0, earned=23, spent=11, fees_earned=3, fees_spent=1),)


def test_only_the_buyer_hears_of_a_failure_and_only_for_a_day():
    tallies = CreditTally(ME), CreditTally(SELLER)
    for each in tallies:
        each.add(end("failed", Move(ME, "escrow", SELLER, "free", 1)), 5)
    assert [each.failed for each in tallies] == [{TASK: 5}, {}]
    tallies[0].drop_expired(DAY_MS + 5)
    assert tallies[0].failed == {}


@pytest.mark.parametrize(("earned", "days"), [(0, 10), (50, 20), (100, None)])
def test_credits_last_by_the_balance_of_the_last_day(earned, days):
    periods = [Period(0, spent=9_999), Period(2 * DAY_MS, earned=earned, spent=90, fined=10)]
    assert compute_runway_ms(1_000, periods, 2 * DAY_MS + 1) == (days and days * DAY_MS)


@pytest.mark.parametrize(
    ("state", "reason", "shown"),
    [
        ("settled", "", "poor"),
        ("failed", "the executor gave no result in time", "poor"),
        ("failed", f"{REJECTED}KeyError", None),
        ("failed", "the executor's capability failed: unreachable", None),
        ("working", "", None),
        ("cancelled", "", None),
    ],
)
def test_a_task_shows_only_the_grade_of_its_result(state, reason, shown):
    row = TaskRow(*[None] * 24)
    assert (
        find_grade(replace(row, state=state, reason=reason, grade="poor", winner=SELLER)) == shown
    )
