"""The best bid wins only among the sellers that a project may go to."""

from types import SimpleNamespace

import pytest

from econode.exec.place.auction import Auction
from econode.schemas.commands import CommandBid, CommandBids


@pytest.mark.parametrize(
    ("is_confirmed", "holder", "winner", "reason"),
    [(True, "", "new", "cheaper"), (False, "", "old", "has had"), (True, "old", "old", "held")],
)
def test_consent_and_held_results_go_before_the_price(is_confirmed, holder, winner, reason):
    bids = [CommandBid(x, x, "", 4, 4, rate=rate) for x, rate in (("old", 0.3), ("new", 0.1))]
    link = SimpleNamespace(call=lambda *_, **__: CommandBids(tuple(bids), 3_600))
    options = SimpleNamespace(
        on=None, cores=None, bid=100, is_confirmed=is_confirmed, is_checked=False
    )
    auction = Auction(options, link, "make", {"old"})
    auction.holder = holder
    best = auction.list_bids()[0]
    assert (best.peer, reason in auction.explain_win(best)) == (winner, True)
