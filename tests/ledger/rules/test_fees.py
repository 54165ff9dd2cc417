"""Fees from version 2 on: nobody earns by making others pay, nothing that burned is lost for ever,
and a network that switches has its old fees back."""

from crdt.facts import COMMON, FeesShared, Move, Slashed, TaskEnded
from identity.keys import PrivateKey
from protocols.ledger.members import accounts
from protocols.ledger.members.fees import BURNED_PART, SHARED_MIN
from protocols.ledger.operations.operation import Inventory, JoinCommittee, Transfer
from protocols.ledger.operations.tasks import CancelTask
from protocols.ledger.operations.upgrades import AnnounceSemantics, ConsentUpgrade
from tests.ledger.rules.world import BOND, FREE, World, digest


def list_shares(world):
    return [fact for fact in world.log if isinstance(fact, FeesShared)]


def count_wealth(world, name):
    return sum(
        world.state.stake.get(world.keys[name], bucket)
        for bucket in ("free", "bonded", "locked", "escrow")
    )


def say(world, *pairs):
    return world.run(*world.sign_all(list(pairs)))


def test_asking_for_what_nobody_wants_earns_the_asker_nothing():
    """Everybody passes four times on each task: in version 1 sixteen operations that others pay."""
    world = World(n=4, semantics=2)
    world.run(*world.offer(*world.members))
    for _ in range(100):
        world.run(world.open("m1", budget=1))
        world.play(dict.fromkeys(world.members[1:], "right"))
    failed = [fact for fact in world.log if isinstance(fact, TaskEnded)]
    assert len(failed) == 100
    assert {fact.outcome for fact in failed} == {"failed"}
    assert list_shares(world)
    assert count_wealth(world, "m1") < BOND + FREE
    assert all(count_wealth(world, name) >= BOND + FREE - 1 for name in world.members[1:])


def test_making_others_late_earns_nothing():
    world = World(n=4, semantics=2)
    world.run(*world.offer(*world.members))
    for _ in range(50):
        task = world.run(world.open("m1"))[0].task
        words = world.sign_all(world.plan(dict.fromkeys(world.members[1:], "right")))
        world.run(world.sign("m1", CancelTask(task)), *words)
    assert world.state.stake.totals()["burned"] == 150
    assert count_wealth(world, "m1") < BOND + FREE


def test_a_quarter_of_all_credits_burns_at_most():
    world = World(n=4, semantics=2)
    books, loose = world.state.books, 5 * FREE
    alice = world.keys["alice"]
    for name in ("m1", "m2"):
        key = world.keys[name]
        moves = (Move(key, "free", COMMON, "burned", FREE - 100),)
        books.emit(Slashed(offender=key, offence=bytes(32), task=None, amount=0, moves=moves))
    transfers = [("alice", Transfer(world.keys["bob"], 1))] * (SHARED_MIN * 4)
    say(world, *transfers)
    (shared,) = list_shares(world)
    totals = world.state.stake.totals()
    assert shared.returned == 2 * (FREE - 100) - loose // BURNED_PART
    assert totals["burned"] == loose // BURNED_PART
    assert totals["treasury"] < 4
    assert world.state.stake.is_conserved()
    assert world.state.stake.get(alice, "free") == FREE - 2 * len(transfers)


def test_a_switch_gives_back_all_fees_but_not_to_who_came_for_them():
    world = World(n=4, member_bond_min=BOND)
    for _ in range(20):
        say(world, *[("alice", Transfer(world.keys["bob"], 1_000))] * 4)
    say(world, ("bob", JoinCommittee(BOND)))
    members = (*world.members, "bob")
    say(world, *[(name, AnnounceSemantics(2, "")) for name in members])
    say(world, *[(name, ConsentUpgrade(2)) for name in members])
    assert world.state.committee.semantics == 2
    assert not list_shares(world)
    treasury = world.state.stake.totals()["treasury"]
    world.run()
    (shared,) = list_shares(world)
    assert set(shared.members) == {world.keys[name] for name in world.members}
    assert shared.share == treasury // 4
    say(world, *[("alice", Transfer(world.keys["m1"], 1))] * (SHARED_MIN * 5))
    assert world.keys["bob"] in list_shares(world)[-1].members


def test_a_member_tells_what_it_holds_once():
    world = World(n=4, semantics=2)
    world.run(*world.offer(*world.members))
    world.run(world.open("alice"))
    world.run(wait_ms=4_000)
    (body,) = [body for _, body in world.plan({"m1": "right"}) if isinstance(body, Inventory)]
    free = world.state.stake.get(world.keys["m1"], "free")
    assert not say(world, ("m1", body))
    assert world.state.stake.get(world.keys["m1"], "free") == free
    (refused,) = say(world, ("m1", body))
    assert refused.reason == "already_told"
    assert world.state.stake.get(world.keys["m1"], "free") == free - 1


def test_accounts_are_bounded(monkeypatch):
    monkeypatch.setattr(accounts, "ACCOUNTS_MAX", 6)
    world = World(n=4, semantics=2)  # bob, who has nothing yet, will be the sixth
    stranger = PrivateKey(digest("stranger")).public
    assert say(world, ("alice", Transfer(world.keys["bob"], 1)))[0].amount == 1
    assert say(world, ("alice", Transfer(stranger, 1)))[0].reason == "too_many_accounts"
    assert say(world, ("alice", Transfer(world.keys["bob"], 1)))[0].amount == 1
