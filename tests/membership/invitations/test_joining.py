"""A newcomer asks for the genesis: what it is told when it gets none."""

import socket

import pytest

from node.membership.invitations import genesis as joining
from node.problem import Problem
from protocols.membership.invitation import Contact, Invitation
from protocols.network.blob_messages import BlobMissing
from protocols.router import encode_frame
from tests.network.links.linking import LOOPBACK, NETWORK, make, running

GUEST = b"g" * 32


async def ask(address, member):
    invitation = Invitation(NETWORK, "village", (Contact(member, address),), GUEST, 5, 1)
    with pytest.raises(Problem) as raised:
        await joining.fetch_genesis(invitation)
    return raised.value


@pytest.fixture(autouse=True)
def patience(monkeypatch):
    monkeypatch.setattr(joining, "FETCH_SECONDS_MAX", 3.0)


async def test_nobody_answers():
    with socket.socket() as closed:  # bound, and not listening
        closed.bind(("127.0.0.1", 0))
        address = f"/ip4/127.0.0.1/tcp/{closed.getsockname()[1]}"
        problem = await ask(address, make(1).public_key)
    assert (problem.type, problem.where) == ("unreachable", address)
    assert "econode up" in problem.remedy


async def test_a_member_that_does_not_know_the_account():
    member = make(1, LOOPBACK, allow=lambda _: False)
    async with running(member):
        problem = await ask(member.listen_addresses()[0], member.public_key)
    assert problem.type == "unknown-invitation"


async def test_a_member_without_the_genesis():
    member = make(1)

    async def answer():
        async for inbound in member.inbound:
            member.send(inbound.peer, b"of a later release")
            member.send(inbound.peer, encode_frame(BlobMissing(digest=NETWORK)))

    async with running(member) as nursery:
        nursery.start_soon(answer)
        problem = await ask(member.listen_addresses()[0], member.public_key)
    assert problem.type == "no-genesis"
