"""The founder decides who gets a seat, until the committee has four members."""

import pytest

from identity.keys import compute_peer_id
from node.membership.invitations.book import derive_key
from node.membership.invitations.schemas import InvitationOrder
from node.membership.invitations.service import InvitationService
from node.membership.seats import application
from node.membership.seats.application import SeatApplication
from node.membership.seats.gate import SeatGate
from node.monitoring.alarms import list_warnings
from node.problem import Problem
from protocols.ledger.operations.operation import Bond, JoinCommittee, Transfer
from protocols.ledger.semantics import SUPPORTED
from protocols.pbft.submitter import Submitter
from tests.ledger.recovery.group import open_group, until

pytestmark = [pytest.mark.trio, pytest.mark.timeout(600)]


@pytest.fixture(autouse=True)
def _asks_often(monkeypatch):
    monkeypatch.setattr(application, "RETRY_SECONDS", 0.2)


async def ask(owner, bond=None):
    """The problem's type, or None if the owner got its seat."""
    try:
        await owner.node.services[SeatApplication].join(owner.place, bond)
    except Problem as problem:
        return problem.type
    return None


def decide(founder, applicant, is_admitted=True):
    founder.node.services[SeatGate].decide(applicant.key.public, is_admitted)


def list_applicants(founder):
    return [
        (each.peer_id, each.state) for each in founder.node.services[SeatGate].list_applicants()
    ]


async def wait_seated(group, owner):
    await until(lambda: owner.place.committee.is_member(owner.key.public), f"{owner}'s seat")
    await group.level()


async def test_a_request_waits_through_restarts_and_blocks_nothing(tmp_path):
    async with open_group(tmp_path) as group:
        ann, bob = group.founder, await group.add("bob")
        name = compute_peer_id(bob.key.public)
        assert await ask(bob, 1) == "bond-too-small"
        assert await ask(bob) == "seat-awaited"
        await bob.pay(ann, 1)
        await group.stop()
        await ann.start()
        assert list_applicants(ann) == [(name, "waiting")]
        assert f"econode member admit {name}" in " ".join(list_warnings(ann.node))
        decide(ann, bob)
        await ann.pay(bob, 1)  # an admitted applicant that is off stops nothing
        assert ann.place.committee.n == 1
        await bob.start()
        await wait_seated(group, bob)
        await until(lambda: not list_applicants(ann), "the admission is used up")


async def test_a_request_can_be_refused_and_withdrawn(tmp_path):
    async with open_group(tmp_path) as group:
        ann, bob = group.founder, await group.add("bob")
        assert await ask(bob) == "seat-awaited"
        decide(ann, bob, is_admitted=False)
        await until(lambda: "refused" in " ".join(list_warnings(bob.node)), "Bob is told")
        assert await ask(bob) == "seat-awaited"
        assert bob.node.services[SeatApplication].withdraw(bob.place)
        await until(lambda: not list_applicants(ann), "the request is gone")
        assert not list_warnings(bob.node)


async def test_no_seat_without_consent_until_there_are_four_members(tmp_path):
    """Each applicant sends the operation itself, as an earlier release or a cheat does."""
    async with open_group(tmp_path) as group:
        ann = group.founder
        for size, title in enumerate(("bob", "cy", "di"), 1):
            applicant = await group.add(title)
            await applicant.place.account.submit(JoinCommittee(10_000, SUPPORTED))
            await until(lambda: list_applicants(ann), "the founder sees the request")
            for member in group.list_running()[:-1]:
                await member.pay(ann, 1)
            assert ann.place.committee.n == size
            if size > 1:
                with pytest.raises(Problem, match="decides on seats"):
                    decide(group.partners[0], applicant)
            decide(ann, applicant)
            await wait_seated(group, applicant)
            await until(lambda: not list_applicants(ann), "the admission is used up")
        assert await ask(await group.add("eve")) is None


async def test_a_second_member_cannot_seat_its_own_machine(tmp_path):
    async with open_group(tmp_path) as group:
        ann, bob, cy = group.founder, await group.add("bob"), await group.add("cy")
        decide(ann, bob)
        assert await ask(bob) is None
        await group.level()
        await until(lambda: cy.node.transport.is_member(bob.key.public), "Cy knows Bob")
        bob.place.seat.core.screens.clear()
        view = ann.place.seat.core.view
        await cy.place.account.submit(JoinCommittee(10_000, SUPPORTED))
        await until(lambda: ann.place.seat.core.view >= view + 2, "each has been the primary")
        assert ann.place.committee.n == bob.place.committee.n == 2


async def test_an_operation_for_later_does_not_outlast_a_refusal(tmp_path):
    async with open_group(tmp_path) as group:
        ann, bob = group.founder, await group.add("bob")
        decide(ann, bob)
        submitter = Submitter(ann.place.committee, bob.key, 1)
        first, join, last = (
            submitter.sign(body)
            for body in (Transfer(ann.key.public, 1), JoinCommittee(10_000, SUPPORTED), Bond(1))
        )
        ann.node.driver.post(lambda now_ms: ann.place.seat.on_own_requests([join, last], now_ms))
        await until(lambda: ann.place.seat.core.pool.get(last.digest), "the pool has seen both")
        decide(ann, bob, is_admitted=False)
        ann.node.driver.post(lambda now_ms: ann.place.seat.on_own_requests([first], now_ms))
        await until(lambda: ann.place.chain.get_next_nonce(bob.key.public) > 1, "the first")
        await ann.pay(bob, 1)
        assert ann.place.committee.n == 1


async def test_an_invitation_admits_only_its_first_user(tmp_path):
    async with open_group(tmp_path) as group:
        ann, bob, cy = group.founder, await group.add("bob"), await group.add("cy")
        wanted = InvitationOrder(credits=1_000, duration_ms=3_600_000, member=True)
        with pytest.raises(Problem, match="decides on seats"):
            await InvitationService(bob.node).make(wanted, None)
        key = derive_key(ann.key, (await InvitationService(ann.node).make(wanted, None)).id)
        submitter = Submitter(ann.place.committee, key, 1)
        requests = [submitter.sign(Transfer(each.key.public, 100)) for each in (cy, bob)]
        ann.node.driver.post(lambda now_ms: ann.place.seat.on_own_requests(requests, now_ms))
        await until(lambda: ann.get_free(bob) == 100_100, "both have used the invitation")
        assert await ask(bob) == "seat-awaited"
        assert await ask(cy) is None
