"""Seats by consent, on whole nodes whose clock the tests move."""

import pytest

from identity.keys import compute_peer_id
from node.machine import clock
from node.membership.seats import application, readiness, steward
from node.membership.seats.application import SeatApplication
from node.membership.seats.book import SeatBook
from node.membership.seats.file import StoredSeatRequest
from node.membership.seats.gate import SeatGate
from node.membership.seats.steward import Steward
from node.membership.seats.views import describe_reliance, list_applicants
from node.monitoring.alarms import list_warnings
from node.problem import Problem
from node.services.orders import order
from node.services.votes import VoteService
from protocols.ledger.operations.operation import LeaveCommittee
from tests.ledger.recovery.group import open_group, until

pytestmark = [pytest.mark.trio, pytest.mark.timeout(600)]
DAY_S = 86_400


@pytest.fixture(autouse=True)
def _looks_often(monkeypatch):
    monkeypatch.setattr(application, "RETRY_SECONDS", 0.2)
    monkeypatch.setattr(application, "ANSWER_SECONDS_MAX", 1.0)
    monkeypatch.setattr(readiness, "REPORT_SECONDS", 0.3)
    monkeypatch.setattr(steward, "POLL_SECONDS", 0.2)


@pytest.fixture
def set_clock(tmp_path, monkeypatch):
    """Puts the clock of all nodes ahead by so many seconds."""
    file = tmp_path / "clock"

    def put(seconds):
        file.with_suffix(".new").write_text(str(seconds))
        file.with_suffix(".new").replace(file)

    put(0)
    monkeypatch.setattr(clock, "_find_file", lambda: str(file))
    return put


def name(owner):
    return compute_peer_id(owner.key.public)


def admit(member, applicant):
    member.node.services[SeatGate].decide(applicant.key.public, True)


async def ask(owner):
    try:
        await owner.node.services[SeatApplication].join(owner.place, 10_000)
    except Problem as problem:
        return problem.type
    return None


def volunteer(owner):
    owner.node.services[SeatBook].change(request=StoredSeatRequest(None, is_volunteer=True))


def list_waits(member):
    return [each.waits_for for each in list_applicants(member.place)]


async def wait_members(*owners):
    wanted = tuple(sorted(each.key.public for each in owners))
    await until(lambda: all(x.place.committee.members == wanted for x in owners), f"{owners}")


async def test_applicants_wait_for_consent_and_no_quorum_takes_a_running_owners_credits(tmp_path):
    async with open_group(tmp_path, seats_by_consent=1) as group:
        ann = group.founder
        bob, cy, di, eve = [await group.add(each) for each in ("bob", "cy", "di", "eve")]
        assert await ask(bob) == await ask(bob) == "seat-awaited"
        assert bob.place.chain.state.get_standing_bond(bob.key.public) == 10_000
        assert f"econode member admit {name(bob)}" in " ".join(list_warnings(ann.node))
        with pytest.raises(Problem, match="only members decide"):
            admit(bob, cy)
        assert describe_reliance(bob.place).peers == (name(ann),)
        for each in (bob, cy, di):
            admit(ann, each)
        await ask(cy)
        assert ann.place.committee.n == 1
        await ask(di)
        await wait_members(ann, bob, cy, di)
        await until(lambda: not describe_reliance(bob.place).peers, "no single node")

        before = ann.get_free(ann)
        for each in (bob, cy, di):
            await VoteService(each.place).vote(name(ann), name(eve))
        await group.level()
        began = await VoteService(eve.place).take_place(name(ann))
        assert began.fact["kind"] == "succession_began"
        for each in (ann, bob, eve):
            await until(lambda x=each: "has vetoed" in " ".join(list_warnings(x.node)), "the veto")
        assert ann.get_free(ann) >= before
        assert not ann.place.chain.state.books.seating.successions


async def test_volunteers_grow_the_committee_and_fill_its_seats(tmp_path, set_clock):
    async with open_group(tmp_path, seats_by_consent=1) as group:
        ann = group.founder
        bob, cy, di, eve = [await group.add(each) for each in ("bob", "cy", "di", "eve")]
        for each in (bob, cy, di):
            admit(ann, each)
            volunteer(each)
        await until(lambda: list_waits(ann) == ["a day of steady connection"] * 3, "candidates")
        set_clock(DAY_S + 60)
        await wait_members(ann, bob, cy, di)

        admit(bob, eve)
        volunteer(eve)
        await until(
            lambda: [x.consents for x in list_applicants(cy.place)] == [(name(bob),)], "Eve"
        )
        await ann.stop()
        attendances = [each.node.services[Steward].observe().attendance for each in (bob, cy, di)]
        await until(lambda: all(ann.key.public in x._missed_since for x in attendances), "missed")
        await until(lambda: all(len(x._missed_since) == 1 for x in attendances), "Eve's links")
        assert len(describe_reliance(bob.place).peers) == 3
        set_clock(2 * DAY_S + 120)
        await until(lambda: bob.node.services[SeatBook].seats.silent_since, "a stored absence")
        await until(lambda: list_applicants(bob.place)[0].state == "admitted", "standing consent")
        assert bob.place.committee.is_member(ann.key.public)
        set_clock(5 * DAY_S)
        await wait_members(bob, cy, di, eve)
        assert bob.get_free(ann) > 1_000_000

        await ann.start()
        await until(lambda: list_waits(bob) == ["a day of steady connection"], "Ann's return")
        attendances = [each.node.services[Steward].observe().attendance for each in (bob, di, eve)]
        await until(lambda: not any(x._missed_since for x in attendances), "Ann's links")
        set_clock(7 * DAY_S)
        await order(cy.place, LeaveCommittee())
        await wait_members(ann, bob, di, eve)


async def test_a_lone_founder_hands_its_seat_to_a_candidate(tmp_path):
    async with open_group(tmp_path, seats_by_consent=1) as group:
        ann, bob = group.founder, await group.add("bob")
        with pytest.raises(Problem, match="no candidate is ready"):
            await ann.node.services[Steward].hand_over()
        admit(ann, bob)
        await ask(bob)
        await until(lambda: "3 ready candidates" in "".join(list_waits(ann)), "a ready candidate")
        await ann.node.services[Steward].hand_over()
        await wait_members(bob)
        await ann.stop()
        await bob.pay(ann, 1)
