"""Which token may change a task that another committee pays for, or act on a bid."""

from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from node.grants import makers
from node.grants.purse import ASKER, Asker
from node.grants.records import CreditHold
from node.problem import Problem

SUBJECT, MAKER, OTHER = b"s" * 32, 1, 2


async def _read_fundings(**_):
    return [b"note"]


PLACE = SimpleNamespace(
    id=b"work", node=SimpleNamespace(ledger=SimpleNamespace(read_fundings=_read_fundings))
)


@contextmanager
def asking(token, kind, holders, committee=b"work"):
    """Each of the tokens in `holders` has a hold of this kind, in this order."""
    same = {"item": 0, "committee": committee, "position": 0, "subject": SUBJECT, "most": 0}
    holds = {
        b"%d" % nonce: [
            CreditHold(operation=b"%d" % nonce, grant=x, nonce=nonce, kind=kind, **same)
        ]
        for nonce, x in enumerate(holders)
    }
    before = ASKER.set(Asker(SimpleNamespace(holds=holds), SimpleNamespace(id=token, name="shop")))
    try:
        yield
    finally:
        ASKER.reset(before)


async def test_a_funded_task_belongs_to_the_token_that_paid(monkeypatch):
    note = SimpleNamespace(id=b"0", opened=(b"t" * 32,))
    monkeypatch.setattr(makers.funding_notes, "decode", lambda _: note)
    with asking(MAKER, "funding", [MAKER], b"main"):
        await makers.check_tasks(PLACE, [b"t" * 32])
        with pytest.raises(Problem, match="did not begin task 7575"):
            await makers.check_tasks(PLACE, [b"t" * 32, b"u" * 32])
    with asking(OTHER, "funding", [MAKER], b"main"), pytest.raises(Problem, match="task 7474"):
        await makers.check_tasks(PLACE, [b"t" * 32])


def test_a_bid_belongs_to_the_token_that_bid_last_or_else_to_all():
    for holders in ([], [MAKER], [OTHER, MAKER]):
        with asking(MAKER, "auction", holders):
            makers.check_auction(PLACE, SUBJECT, is_opener=False)
    with asking(OTHER, "auction", [OTHER, MAKER]), pytest.raises(Problem, match="the bid in"):
        makers.check_auction(PLACE, SUBJECT, is_opener=False)
