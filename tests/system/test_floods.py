"""Peers that misbehave overload one of four members: nobody honest is kept out, and they are."""

import pytest

from devnet.bench.overload.floods import GROWTH_MIB_MAX, measure_floods

SECONDS = (5.0, 30.0)
"""On a busy machine a short flood may end before any peer has sent enough to be banned."""


@pytest.mark.full
@pytest.mark.parametrize("misdeed", ["forged"])
def test_honest_users_are_served_while_others_are_kept_out(misdeed, tmp_path):
    """Times are the benchmark's matter: this machine may have other work."""
    for seconds in SECONDS:
        (outcome,) = measure_floods([misdeed], seconds, tmp_path).outcomes
        assert outcome.failures == ()
        if outcome.kept_out:
            break
    assert outcome.kept_out > 0
    assert outcome.memory_most - outcome.memory_before < GROWTH_MIB_MAX
    assert "a newcomer got no answer" not in outcome.misses
