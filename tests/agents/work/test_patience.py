"""A passing fault is sat out while the task leaves time; a fault of the input is said at once."""

import trio

from node.agents.work.patience import repeat


async def _run(autojump_clock, away_s, left_s, is_passing=True):
    """A service that is away for `away_s`: (result, tries, seconds)."""
    began, tries = trio.current_time(), 0

    async def run():
        nonlocal tries
        tries += 1
        is_back = trio.current_time() - began >= away_s
        return ("done", False) if is_back else ("failed", is_passing)

    result = await repeat(run, lambda: left_s - (trio.current_time() - began))
    return result, tries, trio.current_time() - began


async def test_a_service_that_is_away_for_six_seconds_costs_no_round(autojump_clock):
    result, tries, took_s = await _run(autojump_clock, away_s=6, left_s=60)
    assert result == "done"
    assert tries < 8
    assert took_s < 10


async def test_a_failure_is_said_before_the_time_is_up(autojump_clock):
    result, _, took_s = await _run(autojump_clock, away_s=100, left_s=20)
    assert result == "failed"
    assert 5 < took_s <= 19


async def test_what_the_input_causes_is_not_tried_again(autojump_clock):
    assert await _run(autojump_clock, 100, 60, is_passing=False) == ("failed", 1, 0)
