"""The best bid wins only among the sellers that a project may go to."""

import pytest

from econode.exec.describe.options import Options
from econode.exec.place.auction import RankedBids, Ties
from econode.schemas.commands import CommandBid, CommandBids


@pytest.mark.parametrize(
    ("is_confirmed", "holder", "winner", "reason"),
    [(True, "", "new", "cheaper"), (False, "", "old", "has had"), (True, "old", "old", "held")],
)
def test_consent_and_held_results_go_before_the_price(is_confirmed, holder, winner, reason):
    bids = [CommandBid(x, x, "", 4, 4, rate=rate) for x, rate in (("old", 0.3), ("new", 0.1))]
    options = Options(argv=["make"], is_confirmed=is_confirmed)
    ranking = RankedBids(options, CommandBids(tuple(bids), 3_600), Ties({"old"}, holder=holder))
    best = ranking.bids[0]
    assert (best.peer, reason in str(ranking.explain_win(best))) == (winner, True)
