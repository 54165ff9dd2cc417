"""Packs share a budget, a token's limit or a tab's cover by slots."""

from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.calls.payer import RunPayer
from protocols.calls.allowance import Fund, fit_allowance, plan_ceiling_raise_ms
from protocols.calls.rates import MICRO, Rates

RATES = Rates(0, 1, 100)


@pytest.mark.parametrize(
    ("funds", "allowance_ms"),
    [
        ([], 600_000),
        ([Fund(40 * MICRO, 0, 4)], 100_000),
        ([Fund(40 * MICRO, 0, 4), Fund(2 * MICRO, 0, 1)], 20_000),
        ([Fund(40 * MICRO, 33 * MICRO, 4)], 70_000),
        ([Fund(40 * MICRO, 39 * MICRO, 4)], None),
        ([Fund(100_000, 0, 64)], 1_000),
        ([Fund(100_000, 1, 64)], None),
        ([Fund(MICRO, MICRO, 1), Fund(99_999, 0, 64)], 0),
    ],
)
def test_a_pack_gets_its_share_or_waits_or_is_refused(funds, allowance_ms):
    assert fit_allowance(RATES, 0, 600_000, 1_000, funds) == allowance_ms


@given(st.integers(0, 20_000 * MICRO), st.integers(1, 256), st.integers(0, 100_000))
def test_a_wave_fills_all_affordable_slots_equally(left, slots, size):
    held, wave = 0, []
    for _ in range(slots):
        if allowance_ms := fit_allowance(RATES, size, 600_000, 1_000, [Fund(left, held, slots)]):
            held += RATES.compute_price(size, allowance_ms)
            wave.append(allowance_ms)
    assert held <= left
    assert wave == wave[:1] * min(slots, left // RATES.compute_price(size, 1_000))


def test_many_detached_commands_leave_the_kept_token_room_for_more():
    limit, held = 50_000 * 1_000_000, 0
    for _ in range(32):
        payer = SimpleNamespace(
            asker=SimpleNamespace(grant=SimpleNamespace(is_kept=True)),
            reserved_micro=0,
            list_funds=lambda slots, held=held: [Fund(limit, held, slots)],
            _spending=SimpleNamespace(find_remaining_micro=lambda _: limit),
        )
        held += 100 * plan_ceiling_raise_ms(100, 0, RunPayer.list_command_funds(payer, 1, True))
    assert limit - held > limit // 20
