"""What dishonest nodes are said to have done and paid: each figure follows from the ledger."""

from dataclasses import replace

import pytest

from crdt import facts
from crdt.facts.auctions import AuctionTerms, BundleBid, Lot
from devnet import invariants
from devnet.byzantine import costs
from protocols.extras.plan_auctions import AuctionTrader
from protocols.ledger.operations.auctions import (
    CommitAuctionBid,
    OpenAuction,
    RevealAuctionBid,
)
from protocols.ledger.operations.operation import Transfer
from tests.devnet.stories import LIAR, Once, Recorder, bend, record
from tests.ledger.rules.world import BOND


def measure(world, name, role):
    """The `cheat` that the member of this name is with that role, all others being honest."""
    roles = {world.keys[each]: role if each == name else "agent" for each in world.members}
    [found] = costs.measure(world.tell(), roles, (), {})
    assert max(map(len, costs.render(found))) <= 80
    return found


def sell(world, seller, offers):
    """One sale to the best of these offers, by name."""
    bidders = tuple(sorted(world.keys[name] for name in offers))
    terms = AuctionTerms(
        kind="vickrey",
        direction="forward",
        lots=(Lot("stall", 1),),
        bid_ms=1_500,
        cap=1_000,
        reveal_ms=2_000,
        bidders=bidders,
    )
    auction = world.run(world.sign(seller, OpenAuction(terms)))[0].auction
    says = {name: (BundleBid(b"\0", price),) for name, price in offers.items()}
    traders = {name: AuctionTrader(world.committee, world.keys[name], b"secret") for name in offers}
    for name, bundles in says.items():
        seal = traders[name].compute_seal(auction, bundles)
        world.run(world.sign(name, CommitAuctionBid(auction, seal)))
    for name, bundles in says.items():
        salt = traders[name].derive(auction, "salt")
        world.run(world.sign(name, RevealAuctionBid(auction, bundles, salt)))


def test_a_liar_loses_its_bond_and_deposits():
    liar = measure(record(), LIAR, "liar")
    assert liar.slashed
    assert liar.bond_burned == BOND
    assert liar.deposits_burned > 0
    key, view = record().keys[LIAR], record().state.stake
    given = sum(
        move.amount
        for fact in record().entries[0].facts
        for move in fact.moves
        if move.target == key
    )
    has = sum(view.get(key, bucket) for bucket in ("free", "bonded", "locked", "escrow"))
    assert liar.earned == has - given < 0 < liar.honest_earned


def test_a_shill_earns_what_its_own_bids_added():
    world = Recorder()
    world.run(world.sign("m1", Transfer(world.keys["bob"], 5_000)))
    sell(world, "m1", {"m2": 300, "m3": 200})
    sell(world, "m1", {"m2": 300, "m3": 200, "bob": 290})
    sell(world, "m1", {"m2": 300, "m3": 200, "bob": 500})
    raised = list(costs.list_raised(world.tell(), world.keys["m1"], {world.keys["bob"]}))
    assert raised[0] == 0
    assert 60 < raised[1] < 100  # from what m3 offered to what the second account did
    assert -300 < raised[2] < -150  # it bought from itself what others would have paid for
    shill, honest = measure(world, "m1", "shill"), measure(world, "m2", "silent")
    assert shill.earned == sum(raised) - shill.fees
    assert honest.earned == -honest.fees  # what it bought is worth what it paid
    assert list(invariants.check_deposits(world.tell())) == []


def test_a_deposit_that_a_sale_keeps_is_seen():
    world = Recorder()
    sell(world, "m1", {"m2": 300, "m3": 200})

    def keep(fact):
        kept = tuple(move for move in fact.moves if move.source != world.keys["m3"])
        return type(fact)(**{n: getattr(fact, n) for n in fact.__struct_fields__} | {"moves": kept})

    bent = bend(world.tell(), Once(facts.AuctionEnded, keep))
    [violation] = invariants.check_deposits(bent)
    assert violation.invariant.startswith("A5")


def test_a_judge_that_agrees_is_not_paid_where_others_look():
    world = Recorder("judged")
    world.run(*world.offer(*world.members))
    world.run(world.open("alice", count=6, panel=3))
    world.play({"m1": "60", "m2": "60", "m3": "60", "m4": "100"})
    own, others = costs.count_panels(world.tell(), world.keys["m4"])
    assert own[0] == 0 < own[1]
    assert others[0] == others[1] > own[1]
    assert f"paid by 0 of {own[1]} panels" in measure(world, "m4", "agreeing-judge").told[0]
    assert list(invariants.check_auctions(world.tell())) == []


@pytest.mark.parametrize(("views", "told"), [((0, 0, 0), "led 3 of 3"), ((0, 1, 1), "led 1 of 3")])
def test_who_led_follows_from_the_views(views, told):
    world = record()
    first, *later = world.entries[:4]
    entries = [replace(entry, view=view) for entry, view in zip(later, views, strict=True)]
    history = replace(world.tell(), entries=(first, *entries))
    leader = costs.tell(history, world.keys["m1"], {world.keys["m1"]: "silent"})
    assert next(leader).startswith(told)


def test_the_bids_of_a_victim_are_counted():
    world = record()
    asked, came = costs.count_bids(world.tell(), world.keys["m2"])
    assert asked == came > 0
    bent = bend(
        world.tell(), Once(facts.BidCommitted, lambda fact: None)
    )  # the first bid of all is m1's
    assert costs.count_bids(bent, world.keys["m1"])[1] == asked - 1
