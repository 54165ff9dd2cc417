"""Dutch auctions under version 5: the order and the time of acceptances change no result."""

from itertools import permutations

import pytest

from crdt.facts import Rejected
from crdt.facts.auctions import AuctionEnded, BidPlaced
from node.grants.settler import _locks_credits
from protocols.auction.verify import verify_auction
from protocols.extras.plan_auctions import make_acceptance
from protocols.ledger.auctions.bids import CLOSING_MS
from protocols.ledger.operations.auctions import AcceptPrice, OpenAuction
from protocols.ledger.operations.operation import Held, Inventory
from tests.ledger.rules.auction_commands import make_terms
from tests.ledger.rules.world import World


class Sale(World):
    """Alice's clock moves by 10 each second: down from 100 to 10, or up from 1 to 100."""

    def __init__(self, direction="forward"):
        super().__init__(4, semantics=5)
        limit = 10 if direction == "forward" else 100
        self.run(self.sign("alice", OpenAuction(make_terms("dutch", direction, limit=limit))))
        (view,) = self.state.auctions()
        self.id, self.opened_ms = view.auction, view.opened_ms

    def accept(self, name, limit, wait_ms=0):
        (fact, *_) = self.run(self.sign(name, AcceptPrice(self.id, limit)), wait_ms=wait_ms)
        return fact.reason if isinstance(fact, Rejected) else fact

    def take_stock(self, *held):
        self.run(wait_ms=max(0, self.state.get_auction(self.id).stage_deadline_ms - self.time_ms))
        parties = tuple(self.keys[name] for name in held)
        told = Inventory((Held(self.id, 0, "auction_accept", parties),))
        self.run(*(self.sign(name, told) for name in ("m1", "m2", "m3")))

    def get_result(self):
        (ended,) = (fact for fact in self.log if isinstance(fact, AuctionEnded))
        (award,) = verify_auction(ended).awards
        assert self.state.stake.totals()["locked"] == 0
        return self.names[award.winner], award.price


@pytest.mark.parametrize(("direction", "limits"), [("forward", (75, 55)), ("reverse", (25, 45))])
def test_an_acceptance_that_the_primary_holds_back_wins_at_its_own_price(direction, limits):
    sale = Sale(direction)
    price = sale.state.quote(sale.id, sale.keys["m2"], sale.opened_ms + 3_000)
    assert isinstance(sale.accept("m4", limits[1], wait_ms=5_000), BidPlaced)
    sale.take_stock("m2")
    assert sale.state.get_auction(sale.id).overdue
    sale.accept("m2", limits[0], wait_ms=1_000)
    assert sale.get_result() == ("m2", price)


def test_every_order_and_time_of_acceptances_gives_one_result():
    results = set()
    for order in permutations([("m1", 72), ("m2", 79), ("m3", 65)]):
        for wait_ms in (2_000, 3_000, 7_000):  # a stale clock, the right one, and a late batch
            sale = Sale()
            sale.run(wait_ms=wait_ms)
            for name, limit in order:
                sale.accept(name, limit)
            sale.take_stock()
            results.add(sale.get_result())
    assert results in ({("m1", 71)}, {("m2", 71)})


def test_the_auction_is_overdue_shortly_after_the_accepted_step():
    sale = Sale()
    assert sale.accept("m1", 75, 3_100).deadline_ms == sale.opened_ms + 3_000 + CLOSING_MS
    assert sale.accept("m2", 85, 100).deadline_ms == sale.time_ms + 1


def test_acceptances_that_cannot_win_are_refused():
    sale = Sale()
    assert sale.accept("m1", 9) == "price_beyond_limit"
    sale.accept("m1", 75, 3_000)
    assert sale.accept("m1", 85) == "already_best"
    assert sale.accept("m2", 65) == "too_late"


def test_a_node_signs_the_price_of_the_moment_or_the_one_that_beats_its_rival():
    sale = Sale()
    sale.run(wait_ms=6_000)

    def sign(name):
        return make_acceptance(sale.state, sale.id, sale.keys[name], 95, sale.time_ms).limit

    assert sale.accept("m1", sign("m1")).price == 41
    assert sale.state.quote(sale.id, sale.keys["m1"], sale.time_ms) is None
    sale.run(wait_ms=2_000)
    for name in ("m2", "m3", "m4"):
        standing = sale.state.get_auction(sale.id).price
        assert sale.accept(name, sign(name)).price in (standing, standing + 10)


def test_a_token_gets_back_what_it_held_for_an_acceptance_that_was_beaten():
    sale = Sale()
    sale.accept("m1", 75, 3_000)
    sale.accept("m2", 85)
    view = sale.state.get_auction(sale.id)
    assert [_locks_credits(view, sale.keys[name]) for name in ("m1", "m2")] == [False, True]
