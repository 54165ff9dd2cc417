"""The ordered rules of polls, amendments and allowances."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from crdt.facts import COMMON, Rejected
from crdt.facts.amendments import AllowancePaid, AllowanceTerms, Amendment, NewValue
from crdt.facts.polls import PollEnded, PollTerms
from devnet.vectors.scenarios import decisions
from devnet.vectors.scenarios.village import VectorVillage
from identity.errors import InvalidSchema
from protocols.extras.ballots import decode_ballot, encode_ballot
from protocols.extras.standing_consent import DAY_MS, choose_consent
from protocols.ledger.operations.amendments import ConsentAmendment, SetAllowance
from protocols.ledger.operations.members import TakePlace, VoteMember
from protocols.ledger.operations.operation import Bond, Operation, Transfer
from protocols.ledger.operations.polls import (
    CarryBallots,
    NameDelegate,
    NameVoters,
    OpenPoll,
    WithdrawPoll,
)
from protocols.ledger.polls import rules
from protocols.ledger.polls.model import sign_ballot
from protocols.ledger.semantics import check_operation

TERMS = PollTerms("Well?", ("yes", "no"), 500_000, 0, 0)


class Town(VectorVillage):
    """Its state is encoded and loaded again after each batch."""

    def __init__(self, semantics=6):
        super().__init__(semantics=semantics)

    @property
    def books(self):
        return self.chain.state.books

    def key(self, name):
        return self.keys[name].public

    def do(self, name, body):
        """The reason of the refusal, if any."""
        facts, state = self.act((name, body)), self.chain.state
        state.restore(state.dump(), state.position)
        return next((fact.reason for fact in facts if isinstance(fact, Rejected)), None)

    def open(self, *names, **terms):
        keys = tuple(sorted(map(self.key, names)))
        assert not self.do(
            "alice", OpenPoll(replace(TERMS, **{"voters": len(keys), **terms}), DAY_MS, keys)
        )
        (self.poll,) = self.books.polls

    def vote(self, **choices):
        signed = (
            sign_ballot(self.keys[x], self.committee, self.poll, n) for x, n in choices.items()
        )
        return self.do("bob", CarryBallots(self.poll, tuple(signed)))

    def end(self):
        self.act(wait_ms=DAY_MS)
        return list_facts(self, PollEnded)[-1]

    def consent(self, names, *allowances, consents=True, **values):
        wanted = Amendment(tuple(NewValue(*x) for x in sorted(values.items())), allowances)
        return [self.do(name, ConsentAmendment(wanted, consents)) for name in names.split()][-1]


def list_facts(village, kind):
    return [fact for _, facts in village.steps for fact in facts if isinstance(fact, kind)]


@pytest.mark.parametrize(
    ("choices", "terms", "winner"),
    [
        ((0, 0, 1), {"threshold_ppm": 666_666}, 0),
        ((0, 0, 1), {"threshold_ppm": 700_000}, None),
        ((0, 1), {}, None),
        ((1, 1), {"turnout_ppm": 500_000}, 1),
        ((1,), {"turnout_ppm": 500_000}, None),
    ],
)
def test_a_winner_needs_the_lead_the_threshold_and_the_turnout(choices, terms, winner):
    town = Town()
    town.open(*town.members, **terms)
    town.vote(**dict(zip(town.members, choices, strict=False)))
    assert (town.end().winner, town.books.stake.get_total("locked")) == (winner, 0)
    assert town.books.stake.get(town.key("bob"), "free") == 100_000


def test_bonds_count_as_they_were_at_the_opening():
    town = Town()
    town.do("alice", Bond(5_000))
    town.open()
    for name in ("alice", "bob"):
        town.do(name, Bond(50_000))
    assert [town.vote(bob=0), town.vote(alice=2)] == ["not_a_voter", "invalid_ballot"]
    assert [town.vote(alice=0, m1=1), town.vote(alice=1)] == [None, "ballot_counted"]
    assert (town.end().tally, town.vote(m2=0)) == ((5_000, 20_000), "unknown_poll")


def test_delegation_is_one_step_and_an_own_ballot_overrides_it():
    town = Town()
    for name, delegate in {"m2": "m1", "m3": "m2", "m4": "m1"}.items():
        town.do(name, NameDelegate(town.key(delegate)))
    town.open(*town.members)
    town.vote(m1=0, m4=1)
    assert town.end().tally == (2, 1)


def test_nobody_votes_before_the_opener_has_named_each_voter_once():
    town = Town()
    town.open("m1", voters=2)
    again = NameVoters(town.poll, (town.key("m1"),))
    assert [town.do("bob", again), town.do("alice", again)] == ["not_pollster", "wrong_voters"]
    assert town.vote(m1=0) == "voters_missing"
    town.act(wait_ms=rules.VOTER_NAMING_TIMEOUT_MS)
    assert [each.winner for each in list_facts(town, PollEnded)] == [None]


@pytest.mark.parametrize("voters", [2, 3])
def test_the_opener_withdraws_a_poll_and_gets_its_deposit_back(voters):
    town = Town(7)
    town.open("m1", "m2", voters=voters)
    body = WithdrawPoll(town.poll)
    assert town.books.stake.get(town.key("alice"), "locked") == 1_000 + 16 * voters
    assert [town.do(x, body) for x in ("m1", "alice", "alice")] == [
        "not_pollster",
        None,
        "unknown_poll",
    ]
    assert (town.vote(m1=0), town.books.stake.get_total("locked")) == ("unknown_poll", 0)
    assert town.books.stake.get(town.key("alice"), "free") == 100_000 - 3
    town.end()
    assert [(x.withdrawn, x.winner) for x in list_facts(town, PollEnded)] == [(True, None)]
    with pytest.raises(InvalidSchema, match="since version 7"):
        check_operation(Operation(0, body), 6)


def test_a_poll_with_a_ballot_runs_on():
    town = Town(7)
    town.open("m1", "m2")
    town.vote(m1=0)
    assert town.do("alice", WithdrawPoll(town.poll)) == "poll_has_ballots"
    assert (town.end().winner, bool(town.end().withdrawn)) == (0, False)


def test_a_batch_checks_a_bounded_number_of_signatures(monkeypatch):
    monkeypatch.setattr(rules, "SIGNATURES_MAX", 2)
    town = Town()
    town.open()
    assert [town.vote(m1=0, m2=0, m3=0) for _ in range(2)] == ["polls_busy", None]


def test_a_replaced_key_neither_votes_nor_pays():
    town = Town()
    town.do("m4", NameDelegate(town.key("m1")))
    town.do("m4", SetAllowance(AllowanceTerms(town.key("alice"), 5, DAY_MS, 0, 10**6)))
    town.open()
    for name in town.members[:3]:
        town.do(name, VoteMember(town.key("m4"), town.key("bob")))
    assert not town.do("bob", TakePlace(town.key("m4"), 6))
    assert town.vote(m1=0, m4=0) == "not_a_voter"
    assert (town.end().tally, town.books.allowances) == ((20_000, 0), {})


@given(st.binary(min_size=63, max_size=67))
def test_published_bytes_are_a_ballot_or_none(data):
    ballot = decode_ballot(bytes(32), data)
    assert ballot is None or (encode_ballot(ballot), len(ballot.signature)) == (data, 64)


def test_a_change_needs_a_quorum_at_one_time_and_begins_an_epoch():
    town = Town()
    town.consent("m1 m2", operation_fee=2)
    town.consent("m2", operation_fee=2, consents=False)
    town.consent("m3", operation_fee=2)
    town.act(wait_ms=7 * DAY_MS)
    assert town.consent("m2 m4 alice", operation_fee=2) == "not_a_member"
    assert (town.books.parameters.operation_fee, town.books.committee.epoch) == (1, 0)
    assert town.consent("m1 m3", operation_fee=2) == "already_in_force"
    assert (town.books.parameters.operation_fee, town.books.committee.epoch) == (2, 1)


def test_no_quorum_reaches_fines_bonds_or_short_deadlines():
    town = Town()
    for name in ("timeout_slash_ppm", "deposit_ppm", "unbonding_ms", "bond_min", "__class__"):
        assert town.consent("m1", **{name: 5}) == "fixed_parameter"
    for values in ({"operation_fee": 10_000}, {"reveal_phase_ms": 1}):
        assert town.consent("m1", **values) == "beyond_bounds"


def test_each_task_keeps_the_rates_of_its_opening_and_no_others_are_kept():
    town = Town()
    town.offer()
    for bonus in (1, 2, 3, 4):
        if bonus < 3:
            town.open_task()
        town.consent("m1 m2 m3", bonus_ppm=bonus)
    town.open_task()
    found = [town.books.get_parameters(task).bonus_ppm for task in town.books.tasks.values()]
    assert (found, len(town.books.rates)) == ([50_000, 1, 4], 2)


def test_the_treasury_saves_for_its_allowances():
    town = Town()
    town.consent("m1 m2 m3", AllowanceTerms(town.key("bob"), 100, DAY_MS, 0, 10**6))
    town.act()
    town.act(*[("alice", Transfer(town.key("m1"), 1))] * 200)
    assert town.books.stake.get(COMMON, "treasury") == 100
    town.act(wait_ms=DAY_MS)
    assert [each.amount for each in list_facts(town, AllowancePaid)] == [3, 100]


def test_an_allowance_keeps_to_its_share_and_makes_up_no_day():
    village = decisions.allowances()
    assert [each.amount for each in list_facts(village, AllowancePaid)] == [1_800, 1_588]
    assert not village.chain.state.stake.get_total("locked")


def test_each_payment_of_an_allowance_costs_a_fee_and_spares_what_is_kept():
    town = Town()
    town.do("alice", SetAllowance(AllowanceTerms(town.key("bob"), 300, DAY_MS, 99_000, 10**6)))
    for _ in range(4):
        town.act(wait_ms=DAY_MS)
    assert [each.amount for each in list_facts(town, AllowancePaid)] == [300, 300, 140]
    assert town.books.stake.get(COMMON, "treasury") == 1 + 3
    assert town.books.stake.get(town.key("alice"), "free") == 99_000


def test_allowances_that_pay_nothing_share_one_batch_an_hour():
    town, hour_ms = Town(), DAY_MS // 24
    for name in ("bob", "m1", "m2", "m3", "m4"):
        town.act(wait_ms=hour_ms // 7)
        terms = AllowanceTerms(town.key(name), 1, hour_ms, 10**9, 10**6)
        assert not town.do("alice", SetAllowance(terms))
    until_ms, batches = town.time_ms + DAY_MS, 0
    while (due_ms := town.chain.state.next_deadline_ms()) <= until_ms:
        town.act(wait_ms=max(0, due_ms - town.time_ms))
        batches += 1
    assert batches <= 25
    assert not list_facts(town, AllowancePaid)
    town.do("bob", SetAllowance(AllowanceTerms(town.key("m1"), 1, hour_ms, 0, 10**6)))
    town.act(wait_ms=town.chain.state.next_deadline_ms() - town.time_ms)
    paying = town.books.allowances[town.key("bob"), town.key("m1")]
    assert town.chain.state.next_deadline_ms() <= paying.due_ms


def test_standing_consent_keeps_to_the_owners_limits_and_to_one_change_a_day():
    def choose(later_ms=0):
        limits = {"operation_fee": (1, 5)}, 100, ()
        return choose_consent(town.books, town.key("m4"), town.time_ms + later_ms, *limits)

    town = Town()
    town.consent("m1", operation_fee=6)
    town.consent("m1", operation_fee=2, bonus_ppm=0)
    town.consent("m1", AllowanceTerms(town.key("bob"), 5, DAY_MS // 24, 0, 10**6))
    assert choose() is None
    for name in ("bob", "alice"):
        town.consent("m1", AllowanceTerms(town.key(name), 60, DAY_MS, 0, 10**6))
    assert not town.do("m4", choose())
    assert choose() is None
    town.consent("m1 m2 m3", operation_fee=3)
    town.consent("m1", operation_fee=4)
    assert (choose(), choose(DAY_MS).amendment.values[0].value) == (None, 4)


@pytest.mark.parametrize(
    "body", [OpenPoll(TERMS, DAY_MS, ()), ConsentAmendment(Amendment((), ()), True)]
)
def test_version_5_knows_none_of_it(body):
    with pytest.raises(InvalidSchema, match="since version 6"):
        check_operation(Operation(1, body), 5)
