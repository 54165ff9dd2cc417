"""The ordered rules of seats by consent and of replacing a key, and how members vote on them."""

from functools import partial

import pytest
from msgspec.structs import replace

from crdt.facts import Rejected
from crdt.facts.amendments import Amendment, NewValue
from devnet.vectors.fixtures.places import make_key
from devnet.vectors.scenarios.village import VectorVillage
from identity.errors import InvalidSchema
from protocols.genesis import Allotment, derive_network_name
from protocols.ledger.chain import Chain
from protocols.ledger.members import seats
from protocols.ledger.members.votes import VETO_MS
from protocols.ledger.operations.amendments import ConsentAmendment
from protocols.ledger.operations.members import TakePlace, VetoSuccession, VoteMember
from protocols.ledger.operations.operation import (
    JoinCommittee,
    LeaveCommittee,
    Operation,
    Transfer,
    Unbond,
)
from protocols.ledger.operations.receipts import check_receipt
from protocols.ledger.operations.seats import ConsentSeat, Volunteer, VoteSeats
from protocols.ledger.semantics import check_operation
from protocols.ledger.state import OrderedOperation
from protocols.membership.seating import Observer, VotePacer, choose_operation
from protocols.membership.seats import ShowReadiness
from protocols.membership.uptime import DAY_MS, SHORT_ABSENCE_MS, SILENT_MS, UptimeRecord

BOND = 10_000
GUESTS = ["b", "c", "d", "e", "f", "g", "h"]


class Club(VectorVillage):
    """Founded by m1 as `econode up` does, or with `founders` from a file. Its state is encoded and
    loaded again after each batch."""

    def __init__(self, founders=1, semantics=7, name=None):
        super().__init__(semantics=semantics)
        self.keys |= {each: make_key(each) for each in GUESTS}
        self.genesis = replace(
            self.genesis,
            name=name or derive_network_name(self.key("m1")),
            members=self.genesis.members[:founders],
            accounts=tuple(Allotment(self._peer(each), 100_000) for each in GUESTS),
        )
        self.committee = self.genesis.make_committee()
        self.chain = Chain(self.genesis, self.committee, partial(check_receipt, self.committee))
        self.attendance, self.decisions, self.off = UptimeRecord({}), {}, set()

    @property
    def books(self):
        return self.chain.state.books

    @property
    def seated(self):
        return " ".join(sorted(x for x in self.keys if self.books.committee.is_member(self.key(x))))

    def key(self, name):
        return self.keys[name].public

    def do(self, names, body, wait_ms=10):
        """Each of `names` orders `body`, in one batch; the reason of a refusal, if any."""
        state = self.chain.state
        self.time_ms += wait_ms
        keys = map(self.key, names.split())
        operations = [OrderedOperation(x, x, Operation(state.next_nonce(x), body)) for x in keys]
        facts = state.execute(state.position + 1, self.time_ms, bytes(32), operations)
        state.restore(state.dump(), state.position)
        assert state.stake.is_conserved()
        return next((fact.reason for fact in facts if isinstance(fact, Rejected)), None)

    def admit(self, applicants, members="m1"):
        for name in applicants.split():
            assert not self.do(name, JoinCommittee(BOND, 7))
            assert not self.do(members, ConsentSeat(self.key(name), True))

    def vote(self, members, joining, replaced=""):
        keys = (tuple(map(self.key, each.split())) for each in (joining, replaced))
        return self.do(members, VoteSeats(self.books.committee.epoch, *keys))

    def grow(self):
        self.admit("b c d")
        self.vote("m1", "b c d")
        return self

    def invite(self, member, guests):
        for guest in guests.split():
            self.decisions.setdefault(member, {})[self.key(guest)] = True
            assert not self.do(guest, Volunteer(BOND, 7))

    def live(self, wait_ms=0, running_ms=9 * DAY_MS, unlinked=(), standing=True):
        """Let time pass, and have the members that are on vote until they are content."""
        linked = {self.key(name) for name in self.keys if name not in self.off}
        for step_ms in (0, wait_ms):
            self.time_ms += step_ms
            watched = self.books.committee.members, self.books.seating.applicants
            self.attendance.record_connected(self.time_ms, *watched, linked)
        cut = {self.key(one): self.key(other) for one, other in unlinked}
        reports = {
            key: ShowReadiness(0, running_ms, tuple(linked - {cut.get(key)}), committee=bytes(16))
            for key in linked
        }
        for _ in range(12):
            is_content = True
            for name in set(self.seated.split()) - self.off:
                known = self.attendance, self.decisions.get(name, {}), standing
                observer = Observer(self.key(name), self.time_ms, linked, reports, *known)
                if name in self.seated.split() and (step := choose_operation(self.books, observer)):
                    is_content = False
                    assert not self.do(name, step)
            if is_content:
                return self.seated
        raise AssertionError("the members never stop voting")


def test_the_committee_goes_from_one_to_four_in_one_step():
    club = Club()
    club.admit("b c")
    assert not club.do("d", JoinCommittee(BOND, 7))
    for joining in ("b", "b c", "b c d"):  # d lacks consent
        assert not club.vote("m1", joining)
        assert club.seated == "m1"
    assert club.do("b", ConsentSeat(club.key("d"), True)) == "not_a_member"
    assert not club.do("m1", ConsentSeat(club.key("d"), True))
    assert (club.seated, club.books.committee.epoch) == ("b c d m1", 1)
    assert club.books.seating.applicants == club.books.seating.votes == {}


def test_a_vote_lapses_and_a_candidate_needs_its_bond():
    club = Club()
    club.admit("b c d")
    club.do("d", Unbond(1))
    club.vote("m1", "b c d")
    club.do("d", JoinCommittee(1, 7), wait_ms=seats.VOTE_LIFETIME_MS)
    assert club.seated == "m1"
    club.vote("m1", "b c d")
    assert club.seated == "b c d m1"


def test_a_seat_needs_a_quorum_twice():
    club = Club().grow()
    club.admit("e", "m1 b")
    club.vote("m1 b c d", "e")
    assert "e" not in club.seated
    club.vote("c d", "")
    club.do("c", ConsentSeat(club.key("e"), True))
    assert "e" not in club.seated
    club.vote("d", "e")
    assert club.seated == "b c d e m1"


def test_an_admission_outlasts_growth_until_a_member_objects():
    club = Club()
    club.admit("e f")
    club.grow()
    assert not club.do("b", ConsentSeat(club.key("f"), False))
    assert [each.account for each in seats.list_candidates(club.books)] == [club.key("e")]


@pytest.mark.parametrize(("semantics", "refusal"), [(6, "members_needed"), (7, None)])
def test_one_of_four_may_leave(semantics, refusal):
    assert Club(4, semantics).do("m1", LeaveCommittee()) == refusal


def test_the_last_member_leaves_only_with_an_heir():
    club = Club()
    assert club.do("m1", LeaveCommittee()) == "members_needed"
    club.vote("m1", "", "m1")
    club.admit("b")
    assert club.seated == "m1"
    club.vote("m1", "b", "m1")
    assert (club.seated, club.books.seating.applicants) == ("b", {})


@pytest.mark.parametrize("founded", [{"founders": 4}, {"name": "lab"}, {"semantics": 6}])
def test_other_networks_keep_open_seats(founded):
    club = Club(**founded)
    assert not club.do("b", JoinCommittee(BOND, 7))
    assert "b" in club.seated


def test_members_vote_seats_closed_and_open_again():
    close, reopen = (
        ConsentAmendment(Amendment((NewValue("seats_by_consent", x),), ()), True) for x in (1, 0)
    )
    assert Club(4, 6).do("m1", close) == "fixed_parameter"
    club = Club(4)
    assert club.do("b", Volunteer(BOND, 7)) == "seats_open"
    assert not club.do("m1 m2 m3", close)
    club.do("b", JoinCommittee(BOND, 7))
    assert "b" not in club.seated
    assert not club.do("m1 m2 m3", reopen)
    assert not club.books.seating.applicants
    club.do("b", JoinCommittee(0, 7))
    assert "b" in club.seated


def test_strangers_cannot_keep_others_from_applying(monkeypatch):
    monkeypatch.setattr(seats, "APPLICANTS_MAX", 2)
    club = Club()
    club.admit("b")
    club.do("c", JoinCommittee(BOND, 7))
    club.admit("d")
    assert [*club.books.seating.applicants] == [club.key("b"), club.key("d")]
    assert club.do("e", JoinCommittee(BOND, 7)) == "too_many_applicants"


@pytest.mark.parametrize(
    "body", [Volunteer(1, 7), ConsentSeat(bytes(32), True), VoteSeats(0, (), ()), VetoSuccession()]
)
def test_version_6_knows_none_of_the_operations(body):
    with pytest.raises(InvalidSchema, match="since version 7"):
        check_operation(Operation(1, body), 6)


def begin_succession():
    club = Club().grow()
    club.do("b c d", VoteMember(club.key("m1"), club.key("e")))
    assert not club.do("e", TakePlace(club.key("m1"), 7))
    return club


def get_credits(club, name):
    return sum(club.books.stake.get(club.key(name), bucket) for bucket in ("free", "bonded"))


@pytest.mark.parametrize("wait_ms", [10, 2 * VETO_MS])
def test_the_old_key_vetoes_for_free_even_if_the_clocks_jump(wait_ms):
    club = begin_succession()
    before = get_credits(club, "m1")
    assert not club.do("m1", VetoSuccession(), wait_ms)
    club.do("", None, VETO_MS)
    assert (get_credits(club, "m1"), club.seated) == (before, "b c d m1")
    assert club.do("e", TakePlace(club.key("m1"), 7)) == "too_few_votes"


@pytest.mark.parametrize(("is_removed", "seated"), [(False, "b c d e"), (True, "b c d")])
def test_a_silent_key_is_replaced_after_a_week(is_removed, seated):
    club = begin_succession()
    due_ms = club.chain.state.next_deadline_ms()
    assert due_ms == club.time_ms + VETO_MS
    if is_removed:
        club.do("b c d", VoteMember(club.key("m1"), None))
        assert club.seated == "b c d"
    both = get_credits(club, "m1") + get_credits(club, "e")
    club.do("", None, due_ms - 1 - club.time_ms)
    assert get_credits(club, "m1")
    club.do("", None, 1)
    assert (get_credits(club, "m1"), get_credits(club, "e"), club.seated) == (0, both, seated)
    club.do("b", Transfer(club.key("m1"), 5))
    assert get_credits(club, "e") == both + 5
    assert club.live() == "b c d e"


def test_volunteers_are_seated_after_a_steady_day_if_all_are_connected():
    club = Club()
    club.invite("m1", "b c d")
    assert club.live(DAY_MS - SHORT_ABSENCE_MS) == "m1"
    assert club.live(SHORT_ABSENCE_MS, running_ms=DAY_MS - 1) == "m1"
    assert club.live(unlinked=[("b", "d")]) == "m1"
    assert club.live() == "b c d m1"


@pytest.mark.parametrize(
    ("off_ms", "seated"), [(SHORT_ABSENCE_MS // 2, "b c d m1"), (8 * 3_600_000, "m1")]
)
def test_a_night_off_begins_the_day_anew_whatever_the_volunteer_says(off_ms, seated):
    club = Club()
    club.invite("m1", "b c d")
    for _ in range(3):
        club.live(DAY_MS * 2 // 3)
        club.off = {"d"}
        club.live(off_ms)
        club.off = set()
    assert club.live() == seated


@pytest.mark.parametrize(("standing", "seated"), [(True, "b c d e"), (False, "b c d m1")])
def test_standing_consent_replaces_a_silent_member(standing, seated):
    club = Club().grow()
    club.off = {"m1"}
    club.invite("b", "e")
    assert not club.do("f", Volunteer(BOND, 7))  # no member has invited it
    before = get_credits(club, "m1")
    assert club.live(SILENT_MS - SHORT_ABSENCE_MS, standing=standing) == "b c d m1"
    assert club.live(SHORT_ABSENCE_MS, standing=standing) == seated
    assert get_credits(club, "m1") >= before
    assert not club.books.seating.applicants[club.key("f")].consents


def test_a_member_whose_key_is_being_replaced_keeps_its_seat_until_then():
    club = Club().grow()
    club.off = {"m1"}
    club.invite("b", "e")
    club.do("c", VoteMember(club.key("m1"), club.key("f")))
    assert club.live(SILENT_MS) == "b c d m1"


def test_standing_consent_gives_no_owner_a_quorum():
    club = Club().grow()
    club.invite("b", "e f g")
    assert club.live(DAY_MS) == "b c d m1"
    club.do("m1", LeaveCommittee())
    assert club.live() == "b c d e"
    club.invite("e", "h")
    club.off = {"d"}
    assert club.live(SILENT_MS) == "b c d e"
    for member in "bce":
        club.decisions.setdefault(member, {})[club.key("h")] = True
    assert club.live() == "b c e h"


def test_a_refusal_holds_against_standing_consent():
    club = Club().grow()
    club.invite("b", "e")
    club.decisions["c"] = {club.key("e"): False}
    club.off = {"m1"}
    assert club.live(SILENT_MS) == "b c d m1"


def test_spare_candidates_wait_until_there_can_be_seven():
    club = Club()
    club.invite("m1", "b c d e f")
    assert club.live(DAY_MS) == "b c d m1"
    club.invite("c", "g")
    assert club.live(DAY_MS) == "b c d e f g m1"


def test_a_member_that_was_off_itself_waits_before_it_calls_another_silent():
    absent = bytes(32)
    attendance = UptimeRecord({absent: 0})
    attendance.record_connected(SILENT_MS, [absent], [], ())
    assert attendance.list_silent(SILENT_MS + SHORT_ABSENCE_MS) == []
    assert attendance.list_silent(SILENT_MS + SHORT_ABSENCE_MS + 1) == [absent]
    attendance.record_connected(SILENT_MS + 1, [absent], [], {absent})
    assert attendance.silent_since == {}


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_withdrawn_vote_ends_a_replacement(is_removed):
    club = begin_succession()
    before = get_credits(club, "m1")
    if is_removed:
        club.do("b c d", VoteMember(club.key("m1"), None))
    assert not club.do("c", VoteMember(club.key("m1"), club.key("m1")))
    club.do("", None, VETO_MS)
    assert get_credits(club, "m1") >= before
    assert "e" not in club.seated


def test_without_standing_consent_only_the_owners_fill_a_seat():
    club = Club()
    club.admit("e")
    club.grow().do("m1", LeaveCommittee())
    assert club.live(standing=False) == "b c d"
    club.decisions = {member: {club.key("e"): True} for member in "bc"}
    assert club.live(standing=False) == "b c d e"


def test_a_vote_that_cannot_win_is_repeated_rarely_until_another_member_joins_it():
    club, pacer = Club().grow(), VotePacer()
    vote = VoteSeats(1, (club.key("e"),), ())
    times = [
        ms
        for ms in range(0, DAY_MS, seats.VOTE_LIFETIME_MS)
        if pacer.try_cast(club.books, vote, ms)
    ]
    assert 5 < len(times) < 12
    club.vote("b", "e")
    assert [pacer.try_cast(club.books, vote, DAY_MS) for _ in range(2)] == [True, False]
