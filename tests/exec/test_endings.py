"""Which endings of a command count as its owner's Ctrl-C."""

from types import SimpleNamespace

import pytest

from node.exec.buyer.purchases import has_owner_ended


@pytest.mark.parametrize(
    ("interrupted_s", "has_terminal", "cancelled"),
    [(None, False, []), (None, True, [130]), (3_599, False, [None, 1, 130]), (0, False, [130])],
)
def test_a_ctrl_c_long_ago_hides_no_failure(interrupted_s, has_terminal, cancelled):
    record = SimpleNamespace(has_terminal=has_terminal)
    job = SimpleNamespace(interrupted_s=interrupted_s, record=record)
    assert [code for code in (None, 1, 130) if has_owner_ended(job, code, 3_600)] == cancelled
