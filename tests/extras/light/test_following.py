"""A light node knows its duties as a full one does, and lying members can only delay it."""

import random
from dataclasses import replace as replace_fields

import pytest
from msgspec.structs import replace

from crdt.facts import TaskEnded, decode_fact
from devnet.sim.market.crowd import HonestMarket
from devnet.sim.market.trial import make_plan
from devnet.sim.market.world import MarketWorld
from identity import schema
from identity.errors import InvalidBytes
from protocols.ledger.briefs import content, messages
from protocols.ledger.briefs.content import Brief, extract_account, extract_market
from protocols.ledger.briefs.messages import Reassembler, Subscribed, TellLight, split
from protocols.ledger.briefs.polls import PeerQuery
from protocols.ledger.operations.operation import Transfer
from tests.extras.light.star import Star, make_digest


def _list_duties(books, key):
    """`run_ms` counts from the time of the state, which a light node learns only with a brief.
    Other verifiers' heartbeats move `deadline_ms`, on which no agent acts."""
    found = (duty for duty in books.list_duties(key) if duty.kind != "inventory")
    return [replace_fields(duty, run_ms=0, deadline_ms=0) for duty in found]


def _assert_current(star, light):
    books, key = star.state.books, light.key
    assert _list_duties(light.books, key) == _list_duties(books, key)
    own, true = extract_account(light.books, key), extract_account(books, key)
    assert (own.balances, own.nonce, own.unbondings) == (true.balances, true.nonce, true.unbondings)


class _Watched(MarketWorld):
    """Every party also has a light node, which begins at a batch of its own."""

    star = None

    def _live(self, digest, ordered, facts):
        super()._live(digest, ordered, facts)
        if self.star is not None:  # the referee sometimes replaces the state by a loaded one
            self.star.state.books = self.state.books
        if self.star is None or self.star.members != self.state.committee.members:
            self.star, self.kinds = Star(self.state), getattr(self, "kinds", set())
        elif self.star.state.committee.epoch == self._epoch:
            self.star.note_batch(ordered, facts)
        else:
            self.star = Star(self.state)
        self._epoch = self.state.committee.epoch
        for light in self.star.lights.values():
            _assert_current(self.star, light)
            self.kinds |= {duty.kind for duty in light.books.list_duties(light.key)}
        left = [party.key for party in self.parties.values() if party.key not in self.star.lights]
        if left:
            self.star.add(left[0])


@pytest.mark.full
def test_in_brawls_each_light_node_has_the_duties_and_credits_of_the_whole_state():
    kinds = set()
    for seed in range(3):
        kinds |= _Watched(make_plan(seed, None, usual=True)).run().kinds
    assert kinds >= {"answer", "open_answer"}
    assert kinds >= {"bid", "reveal_bid", "work", "beat", "reveal_work", "deliver", "judge"}


@pytest.fixture
def crowd():
    """A market of seven workers; its first worker and its buyer have light nodes."""
    crowd = HonestMarket()
    crowd.workers = crowd.hire([(20_000, 100 + number) for number in range(7)])
    crowd.star = star = Star(crowd.state)
    crowd.on_facts = lambda facts: star.note_batch((), facts)
    crowd.began = crowd.state.position
    crowd.lights = [star.add(crowd.workers[0]), star.add(crowd.buyer)]
    return crowd


def _trade(crowd, count=6):
    crowd.open(count)
    crowd.finish()


def _assert_told_all(crowd):
    for light in crowd.lights:
        assert light.follower.is_following
        _assert_current(crowd.star, light)
        entries = crowd.star.list_concerning(light.key, crowd.began)
        assert light.facts == [fact for entry in entries for fact in entry.facts]


def test_a_buyer_learns_every_fact_of_its_tasks_and_nothing_of_others(crowd):
    _trade(crowd)
    crowd.run([(crowd.workers[1], Transfer(crowd.workers[2], 5))])
    _assert_told_all(crowd)
    buyer = crowd.lights[1]
    assert sum(isinstance(decode_fact(fact), TaskEnded) for fact in buyer.facts) == 6
    assert buyer.follower.position == crowd.state.position - 1
    assert not buyer.books.tasks


def _lie(rng, message):
    """What a lying member may send in the place of a message."""
    if isinstance(message, Subscribed):
        return [replace(message, after=rng.randrange(10**6), epoch=rng.randrange(2))]
    if message.kind == "answer":
        return [replace(message, data=schema.encode(content.MemberAnswer(())))]
    brief = schema.decode(message.data, Brief, size_max=1 << 20)
    rich = replace(brief, account=replace(brief.account, balances=(10**9, 0, 0, 0)))
    bare = replace(brief, tasks=(), entry=brief.entry and replace(brief.entry, facts=()))
    early = replace(rich, position=brief.position + 1)
    return rng.choice(
        [
            [],
            [replace(message, data=schema.encode(rich))] * 3,
            [replace(message, data=schema.encode(bare))],
            [replace(message, after=0, number=early.position, data=schema.encode(early))],
            [replace(message, after=0)],
        ]
    )


@pytest.mark.parametrize("seed", range(12))
def test_a_liar_and_lost_frames_delay_a_light_node_and_never_mislead_it(crowd, seed):
    rng, star, truth = random.Random(seed), crowd.star, {}
    liar, loss = star.members[seed % 4], [0.15]

    def alter(member, light, message):
        if member == liar:
            return _lie(rng, message)
        if isinstance(message, TellLight) and message.kind != "answer":
            truth[light.key, message.kind, message.number] = message.data
        return [] if rng.random() < loss[0] else [message]

    def check(light, brief):
        kind = "whole" if brief.entry is None else "brief"
        assert brief.encode() == truth[light.key, kind, brief.position]

    star.alter, star.check = alter, check
    for _ in range(4):
        crowd.open(3)
        while crowd.answer():
            star.pass_time(rng.choice((0, 250, 1_500)))
    loss[0] = 0
    star.pass_time(30_000)
    _assert_told_all(crowd)
    assert [light.gaps for light in crowd.lights] == [[(1, crowd.began)]] * 2


def test_a_node_that_lost_its_links_needs_a_quorum_again(crowd):
    star, light = crowd.star, crowd.lights[0]
    for is_up, members in ((False, star.members), (True, star.members[:2])):
        for member in members:
            light.follower.on_link(member, is_up, star.now_ms)
    star.pass_time(3_000)
    assert not light.follower.is_following
    light.follower.on_link(star.members[2], True, star.now_ms)
    star.pass_time(1_000)
    assert light.follower.is_following


def test_two_of_four_members_cannot_give_a_newcomer_a_state(crowd):
    """They may be former members, whose bonds are free."""
    star = crowd.star
    star.alter = lambda member, _, message: [message] if member in star.members[:2] else []
    light = star.add(crowd.workers[1])
    star.pass_time(5_000)
    assert light.excerpt.brief is None
    star.alter = lambda member, _, message: [message] if member in star.members[:3] else []
    star.pass_time(1_000)
    _assert_current(star, light)


@pytest.mark.parametrize(("pruned", "has_gap"), [(0, False), (2, False), (3, True)])
def test_a_buyer_that_was_away_gets_what_it_missed_while_two_members_hold_it(
    crowd, pruned, has_gap
):
    star, buyer = crowd.star, crowd.lights[1]
    crowd.open(6)
    left = crowd.state.position
    star.alter, star.pruned = (lambda *_: []), set(star.members[:pruned])
    crowd.finish()
    star.alter = lambda _, __, message: [message]
    star.pass_time(15_000)
    _assert_current(star, buyer)
    assert buyer.gaps[1:] == ([(left + 1, crowd.state.position)] if has_gap else [])
    ended = sum(isinstance(decode_fact(fact), TaskEnded) for fact in buyer.facts)
    assert ended == (0 if has_gap else 6)


def test_members_that_are_asked_at_different_positions_meet_at_a_later_one(crowd):
    star, key = crowd.star, crowd.workers[1]
    star.alter = lambda member, light, message: [message]
    light = star.lights[key] = type(crowd.lights[0])(star, key)
    for member in star.members:
        light.follower.on_link(member, True, star.now_ms)
        light.follower.sends = [x for x in light.follower.sends if x.to == member]
        star.deliver()
        crowd.run([])
    assert not light.follower.is_following
    for _ in range(16):
        crowd.run([])
    assert light.follower.is_following


def test_a_member_sends_nothing_to_those_whom_a_batch_does_not_concern(crowd):
    heard = []
    crowd.star.alter = lambda member, light, message: heard.append(message) or [message]
    crowd.run([(crowd.workers[1], Transfer(crowd.workers[2], 5))])
    assert heard == []


def test_a_subscription_ends_unless_it_is_renewed(crowd):
    briefer = crowd.star.briefers[crowd.lights[0].follower.list_members()[0]]
    crowd.star.pass_time(45_000)
    briefer.expire(crowd.star.now_ms)
    assert len(briefer) >= 1
    briefer.expire(crowd.star.now_ms + 30_000)
    assert len(briefer) == 0


def test_the_market_has_the_members_and_the_largest_bonds(crowd, monkeypatch):
    monkeypatch.setattr(content, "SELLERS_MAX", 2)
    large = crowd.hire([(50_000, 100), (60_000, 100)])
    rows = extract_market(crowd.state.books)
    assert [row.key for row in rows] == sorted([*large, *crowd.members])
    _trade(crowd)
    assert [row.balances for row in extract_market(crowd.state.books)] == [x.balances for x in rows]


def test_a_long_brief_comes_in_parts_and_is_dropped_if_one_is_lost(monkeypatch):
    monkeypatch.setattr(messages, "PART_BYTES_MAX", 10)
    data, joiner = make_digest(1), Reassembler()
    parts = list(split(bytes(16), "brief", 0, 7, 0, data))
    assert [joiner.add(part) for part in parts] == [None, None, None, data]
    assert [joiner.add(part) for part in (parts[0], *parts[2:])] == [None] * 3
    assert [joiner.add(part) for part in (*parts[:2], *parts)][-1] == data
    with pytest.raises(InvalidBytes):
        joiner.add(replace(parts[0], part=59, left=59))


def test_a_poll_takes_only_the_items_that_two_members_gave():
    poll = PeerQuery([b"a", b"b", b"c"], 2, 0)
    poll.hear(b"a", (b"true", b"invented", b"invented"))
    poll.hear(b"stranger", (b"invented",))
    poll.hear(b"a", (b"invented",))
    poll.hear(b"b", (b"true", b"new"))
    assert not poll.is_over
    poll.hear(b"c", (b"true",))
    assert poll.items == (b"true",)
