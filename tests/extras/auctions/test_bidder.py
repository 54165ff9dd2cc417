"""An agent whose bid was refused bids again in time, also when nothing else is ordered."""

from types import SimpleNamespace

import pytest
import trio

from crdt.facts import Rejected
from node.agents.departure import depart
from node.extras.auctions.bid_book import BidBook
from node.extras.auctions.bidder import Bidder
from node.home.config import Config
from node.home.config_trade import WantConfig
from node.ledger.rows import LedgerFull
from node.pbft.account import SubmittedOperation
from protocols.extras import plan_auctions
from protocols.ledger.operations.auctions import CommitAuctionBid, OpenAuction, PlaceBid
from tests.ledger.rules.auction_commands import make_terms
from tests.ledger.rules.world import World, digest

ORDERING_S = 0.01


class BidderPlace:
    """The member m1 of a world with one auction. It wants one lot, worth 80. The next `refusals`
    bids are refused; `races` holds rival bids, each ordered just before the agent's next one."""

    def __init__(self, kind, **terms):
        self.world = world = World(4)
        world.run(world.sign("alice", OpenAuction(make_terms(kind, "forward", **terms))))
        (self.opened,) = world.state.auctions()
        self.id, self.committee = world.committee.id, world.committee
        settings = Config(want=(WantConfig(lots=("a",), value=80),))
        key = SimpleNamespace(public=world.keys["m1"])
        self.node = SimpleNamespace(key=key, config=settings)
        self.seat = SimpleNamespace(catch_up=SimpleNamespace(is_behind=lambda: False))
        self.chain = SimpleNamespace(state=world.state)
        self.account = self
        self.refusals, self.races, self.sent_ms, self._pending = 0, [], [], []
        self._start_s = trio.current_time()
        self._send, self._receive = trio.open_memory_channel(100)

    async def flush(self):
        """Stands for the place's and the ledger's."""

    def put_bid(self, id_, note):
        """Stands for the ledger's."""

    def estimate_agreed_ms(self):
        return self.opened.opened_ms + round((trio.current_time() - self._start_s) * 1000)

    def get_pending(self):
        return [each.operation for each in self._pending]

    def try_submit(self, body):
        signed = self.world.sign("m1", body)
        ordered = SubmittedOperation(signed)
        self._pending.append(signed)
        self.sent_ms.append(self.estimate_agreed_ms() - self.opened.opened_ms)
        self._send.send_nowait(ordered)
        return ordered

    async def _order(self):
        """Execute operations. The agent is not told of batches, as if it had looked before it
        learnt of the refusal."""
        world = self.world
        while True:  # on the test's virtual clock
            ordered = await self._receive.receive()
            await trio.sleep(ORDERING_S)
            world.time_ms = self.estimate_agreed_ms()
            if self.races:
                rival = "m2" if len(self.races) % 2 else "m3"
                world.run(world.sign(rival, PlaceBid(self.opened.auction, self.races.pop(0))))
            if self.refusals:
                self.refusals -= 1
                rejected = Rejected(
                    operation=bytes(32), account=bytes(32), reason="bid_flood", detail="", moves=()
                )
            else:
                facts = world.run(ordered.request)
                rejected = next((each for each in facts if isinstance(each, Rejected)), None)
            self._pending.remove(ordered.request)
            ordered.settle(1, (), rejected)

    async def run(self, seconds):
        with trio.move_on_after(seconds):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._order)
                self.bidder = Bidder(self, digest("secret"), BidBook(self))
                nursery.start_soon(self.bidder.run)

    async def stop(self):
        """Stop in good order, as a node that sells nothing; the seconds that this took."""
        links = [SimpleNamespace(peer=key, connected=True) for key in self.committee.members]
        self.node.transport = SimpleNamespace(links=lambda: links)
        self.node.is_stop_attended = self.seat.is_halted = False
        seller = SimpleNamespace(close=lambda: None, give_up=lambda: None)
        began_s = trio.current_time()
        await self.bidder.leave()
        await depart(seller, [(self, seller)])
        return trio.current_time() - began_s


@pytest.mark.parametrize("extend_ms", [200, 2_000])
async def test_an_agent_that_loses_races_outbids_before_the_end(autojump_clock, extend_ms):
    place = BidderPlace(
        "english", bid_ms=1_000, increment=5, extend_ms=extend_ms, extend_ms_max=20_000
    )
    place.races = [10, 15, 20, 25, 30, 35]
    await place.run(seconds=4)
    seen = place.world.state.get_auction(place.opened.auction)
    assert (seen.standing, seen.price) == (place.world.keys["m1"], 40)


async def test_a_refused_dutch_bid_is_repeated_at_the_same_price(autojump_clock):
    place = BidderPlace("dutch", start=100, step=10, step_ms=400, bid_ms=20_000)
    place.refusals = 1
    await place.run(seconds=4)
    first_ms, second_ms = place.sent_ms
    assert first_ms // 400 == second_ms // 400
    assert place.world.state.get_auction(place.opened.auction) is None


async def test_a_refused_sealed_bid_is_repeated(autojump_clock):
    place = BidderPlace("vickrey", bid_ms=1_000)
    place.refusals = 1
    await place.run(seconds=1)
    assert place.world.state.get_auction(place.opened.auction).bidders == (place.node.key.public,)


async def test_a_node_that_is_a_little_behind_reveals_its_bid_but_places_none(autojump_clock):
    place = BidderPlace("vickrey", bid_ms=1_000, reveal_ms=20_000, bidders=(World(4).keys["m1"],))
    place.chain.get_time_ms = lambda: place.estimate_agreed_ms() - 1_000
    place.seat.catch_up.is_behind = lambda: True
    await place.run(seconds=0.1)
    assert not place.sent_ms
    place.seat.catch_up.is_behind = lambda: bool(place.sent_ms)
    await place.run(seconds=15)
    assert len(place.sent_ms) == 2
    assert place.world.state.get_auction(place.opened.auction) is None


@pytest.mark.parametrize("after_s", [ORDERING_S / 2, 1])
async def test_a_node_that_stops_reveals_its_bid_first(autojump_clock, nursery, after_s):
    keys = World(4).keys
    place = BidderPlace(
        "vickrey", bid_ms=20_000, reveal_ms=20_000, bidders=(keys["m1"], keys["m2"])
    )
    world, auction = place.world, place.opened.auction

    async def pass_later():
        await trio.sleep(7)
        world.run(world.sign("m2", CommitAuctionBid(auction, None)))

    nursery.start_soon(place.run, 60)
    nursery.start_soon(pass_later)
    await trio.sleep(after_s)
    assert 6 < await place.stop() < 12
    assert (len(place.sent_ms), world.state.get_auction(auction)) == (2, None)


async def test_a_node_that_stops_places_no_further_bid(autojump_clock, nursery):
    place = BidderPlace("vickrey", bid_ms=20_000)
    place.seat.catch_up.is_behind = lambda: True
    place.chain.get_time_ms = place.estimate_agreed_ms
    nursery.start_soon(place.run, 60)
    await trio.sleep(1)
    await place.stop()
    place.seat.catch_up.is_behind = lambda: False
    await trio.sleep(15)
    assert not place.sent_ms


async def test_a_stop_does_not_wait_for_long_bidding_but_warns(autojump_clock, nursery, caplog):
    place = BidderPlace("vickrey", bid_ms=600_000)
    nursery.start_soon(place.run, 60)
    await trio.sleep(1)
    assert await place.stop() < 1
    assert "stops with 1 results or bids that it has not revealed" in caplog.text


async def test_lasting_refusals_cost_few_fees(autojump_clock):
    place = BidderPlace("english", bid_ms=600_000)
    place.refusals = 1_000
    await place.run(seconds=599)
    assert 15 <= len(place.sent_ms) <= 30


async def test_no_fee_is_spent_on_a_full_auction(autojump_clock, monkeypatch):
    monkeypatch.setattr(plan_auctions, "count_bidders_max", lambda *_: 2)
    place = BidderPlace("vickrey", bid_ms=600_000)
    for name in ("m2", "m3"):
        place.world.run(
            place.world.sign(name, CommitAuctionBid(place.opened.auction, digest(name)))
        )
    await place.run(seconds=599)
    assert place.sent_ms == []


async def test_a_bid_whose_note_failed_is_noted_before_it_is_sent(autojump_clock):
    place, sent_before_note = BidderPlace("vickrey", bid_ms=10_000), []

    def put_bid(id_, note):
        sent_before_note.append(len(place.sent_ms))
        if len(sent_before_note) == 1:
            raise LedgerFull("seeded")

    place.put_bid = put_bid
    await place.run(seconds=9)
    assert (sent_before_note, len(place.sent_ms)) == ([0, 0], 1)
