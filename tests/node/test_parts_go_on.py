"""Fundings and graphs after a failure: each goes on by itself, and nothing is signed twice."""

from types import SimpleNamespace as Fake

import pytest
import trio
from msgspec.structs import replace

from node.consensus.account import Ordered
from node.crossings.funding import Funder
from node.ledger.funding_notes import Funding
from node.ledger.rows import LedgerError, LedgerFull
from node.ledger.troubles import Troubles


class Account:
    def __init__(self):
        self.signed, self.sent = [], []

    def prepare(self, body):
        self.signed.append(Ordered(Fake(data=b"statement")))
        return self.signed[-1]

    def release(self, ordered):
        self.sent.append(ordered)


def make_funder(errors, *ids):
    """Its first writes raise `errors`. A funding is done with its first operation."""

    def put_funding(*_):
        if errors:
            raise errors.pop()

    async def find_outcome(funding, place):
        return ("fact", 1) if all(each.position for each in account.sent) else None

    async def leave(funding):
        await funder._order(funding, place, None)
        return replace(funding, stage="done")

    account, flush = Account(), trio.lowlevel.checkpoint
    chain, seat = Fake(get_position=lambda: 1), Fake(catch_up=Fake(is_behind=lambda: False))
    place = Fake(account=account, chain=chain, seat=seat, flush=flush)
    ledger = Fake(put_funding=put_funding, flush=flush, troubles=Troubles())
    funder = Funder(Fake(ledger=ledger, places={b"a": place}, blobs=Fake(store=Fake(store=None))))
    funder._find_outcome, funder._steps["leaving"] = find_outcome, leave
    terms = {"source": b"a", "target": b"a", "tasks": (), "amount": 1, "created_ms": 0}
    for id_ in ids:
        funder._open[id_] = Funding(id=id_, stage="leaving", statement=b"", signed_at=0, **terms)
    return funder, account, ledger.troubles


@pytest.mark.parametrize(("error", "sent"), [(LedgerFull, 1), (KeyError, 1), (LedgerError, 0)])
async def test_a_note_that_fails_leaves_no_nonce_held_while_the_node_lives(error, sent):
    funder, account, _ = make_funder([error("seeded")], b"1")
    with pytest.raises(error):
        await funder._run(b"1")
    assert (len(account.signed), len(account.sent)) == (1, sent)
