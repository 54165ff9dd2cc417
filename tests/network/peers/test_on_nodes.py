"""Partners find each other, a founder that moved, and today's members, without the founder."""

import time
from itertools import permutations

import pytest
from msgspec.structs import replace

from devnet.manifest import choose_addresses
from identity.keys import PrivateKey
from node.home.contacts import KeptContact, add_contacts
from node.membership.invitations.claim import claim
from node.membership.invitations.genesis import fetch_genesis, list_contacts
from node.membership.invitations.schemas import InvitationOrder
from node.membership.invitations.service import InvitationService
from node.membership.seats.application import SeatApplication
from node.membership.seats.gate import SeatGate
from node.monitoring.alarms import list_warnings
from node.network.links.circuit import is_circuit, write_circuit
from node.network.links.reach import Reachability
from node.network.peers import files
from protocols.membership.invitation import read_line
from protocols.pbft.catch_up import CatchUp
from protocols.pbft.checkpoint import SNAPSHOT_CHECKPOINTS
from protocols.step import Step
from tests.ledger.recovery.group import NOWHERE, WAIT_S_MAX, Owner, open_group, until
from tests.waiting import until as until_async

pytestmark = [pytest.mark.trio, pytest.mark.timeout(600)]


def find_link(owner, other):
    """The owner's link to the other, if it is connected."""
    links = owner.node.transport.links()
    return next((x for x in links if x.peer == other.key.public and x.connected), None)


async def wait_linked(*owners):
    for one, other in permutations(owners, 2):
        await until(lambda one=one, other=other: find_link(one, other), f"{one} reaches {other}")


async def wait_reachable(owner, *others):
    """Until the others have the record in which `owner` says that it can be dialled."""

    def is_known():
        entries = [each.node.addresses.get(owner.key.public) for each in others]
        return all(entry and entry.record.reachable for entry in entries)

    await until(is_known, f"{owner} is known to be reachable")


async def stop_in_order(*owners):
    """Stop the owners' nodes in order, as Ctrl-C does."""
    for each in owners:
        await each.node.services[files.PeerFiles].leave()
        await each.stop()


async def test_candidates_behind_routers_connect_to_each_other(tmp_path):
    async with open_group(tmp_path) as group:
        hidden = [await group.add(name, is_hidden=True) for name in ("bob", "cy", "di")]
        everybody = (group.founder, *hidden)
        for owner in everybody:
            owner.node.dial("test", [each.key.public for each in everybody if each is not owner])
        await wait_linked(*everybody)
        for one, other in permutations(hidden, 2):
            assert is_circuit(find_link(one, other).multiaddr)
            assert not one.node.transport.is_member(other.key.public)


@pytest.mark.full
async def test_partners_go_on_through_one_that_is_no_member(tmp_path):
    async with open_group(tmp_path) as group:
        bob = await group.add("bob")
        cy, di = [await group.add(name, is_hidden=True) for name in ("cy", "di")]
        lu = await group.add("lu", is_hidden=True, is_light=True)
        for owner in (cy, di, lu):
            await wait_linked(owner, bob)
        backup = await wait_backup(cy, bob)
        await stop_in_order(bob, cy, di, lu, group.founder)
        await cy.lose_disk(backup)
        for owner in (bob, cy, di, lu):
            await owner.start()
        written = cy.node.logs.replica.get_count(cy.key.public)
        di.node.dial("test", [cy.key.public])
        await wait_linked(cy, di)
        await wait_linked(lu, bob)
        assert find_link(di, cy).multiaddr == write_circuit(bob.key.public, bob.address)
        assert cy.node.logs.replica.get_count(cy.key.public) == written  # restored, so held back


async def test_a_reachable_newcomer_that_came_through_a_relay_becomes_one(tmp_path):
    async with open_group(tmp_path) as group:
        bob = await group.add("bob", is_hidden=True)
        await until(lambda: bob.node.transport.reach.relays, "the founder relays")
        cy = await group.add("cy", is_hidden=True)
        cy.node.dial("test", [bob.key.public])
        await wait_linked(bob, cy)
        network = replace(cy.node.config.network, announce=())  # its port is forwarded now
        cy.node.config = replace(cy.node.config, network=network)
        await until(lambda: cy.key.public in bob.node.transport.reach.relays, "Cy relays")


async def wait_backup(owner, known):
    await wait_reachable(known, owner)
    await owner.node.services[files.PeerFiles].leave()
    return await owner.back_up()


@pytest.mark.parametrize("way", ["the founder dials", "an invitation"])
async def test_a_founder_that_moved_is_found(tmp_path, way):
    async with open_group(tmp_path) as group:
        ann, bob, cy = group.founder, await group.add("bob"), await group.add("cy", is_hidden=True)
        await wait_linked(bob, cy)
        await wait_reachable(bob, ann)
        await stop_in_order(ann)
        ann.address = choose_addresses(1)[0]
        if way == "an invitation":
            (ann.home.path / files.FILE).write_text("damaged")  # so it knows nobody to dial
        await ann.start()
        if way == "an invitation":
            assert f"{files.FILE} is damaged" in " ".join(list_warnings(ann.node))
            given = KeptContact(ann.key.public, ann.address, time.time_ns() // 1_000_000)
            add_contacts(bob.home.path, [given])
        await wait_linked(ann, cy)
        await cy.pay(bob, 1)


async def test_a_node_of_an_earlier_release_is_found_by_its_card(tmp_path, monkeypatch):
    """Such a node declines the stream of records."""
    async with open_group(tmp_path) as group:
        ann, bob = group.founder, await group.add("bob", is_hidden=True)
        with monkeypatch.context() as patch:
            patch.setattr("node.network.peers.exchange.FEATURE", "something-else")
            old = await group.add("old")
        bob.node.dial("test", [old.key.public])
        await wait_linked(ann, bob, old)
        await old.pay(bob, 1)
        assert ann.node.addresses.get(old.key.public) is None


async def invite(owner):
    service = InvitationService(owner.node)
    made = await service.make(InvitationOrder(credits=1_000, duration_ms=3_600_000), None)
    return read_line(service.show(made.id).line)


@pytest.mark.full
async def test_newcomers_join_members_behind_routers_without_the_founder(tmp_path, monkeypatch):
    """The only node that can be dialled is no member, and the genesis names only the founder."""
    async with open_group(tmp_path, checkpoint_batches=10) as group:
        ann, relay = group.founder, await group.add("relay")
        members = [await group.add(name, is_hidden=True) for name in ("bob", "cy", "di")]
        for each in members:
            ann.node.services[SeatGate].decide(each.key.public, True)
            await each.node.services[SeatApplication].join(each.place, None)
            await group.level()
        bob = members[0]
        while bob.position < 10 * SNAPSHOT_CHECKPOINTS:
            await bob.pay(ann, 1)
        await until_async(lambda: relay.node.ledger.read_snapshots(relay.place.id), WAIT_S_MAX)
        await wait_linked(ann, relay, *members)
        await wait_reachable(relay, bob)
        await ann.stop()

        on_fetch = CatchUp.on_fetch
        for way in ("batches", "light", "state"):
            invitation = replace(await invite(bob), light=way == "light")
            named = [(each.peer, each.address) for each in invitation.contacts]
            assert named[:2] == [(relay.key.public, relay.address), (ann.key.public, ann.address)]
            assert {address for _, address in named[2:]} == {NOWHERE}
            if way == "state":  # as in ledgers that were pruned
                monkeypatch.setattr(
                    CatchUp, "on_fetch", lambda *x: Step() if x[2].start == 1 else on_fetch(*x)
                )
            assert await fetch_genesis(invitation) == group.genesis
            eve = Owner(group, way, PrivateKey.generate(), choose_addresses(1)[0])
            eve.is_light, eve.announce = invitation.light, (NOWHERE,)
            group.partners.append(eve)
            assert await claim(invitation, group.genesis, eve.key.public) == 999
            add_contacts(eve.home.path, list_contacts(invitation))
            await eve.start()
            await until(lambda eve=eve: eve.get_free(eve) == 999, f"credits by {way}")
            await eve.pay(bob, 1)
            await eve.stop()


async def test_a_node_without_any_connection_tries_peers_that_were_never_dialled_back(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(Reachability, "is_dialable", None)
    async with open_group(tmp_path) as group:
        bob, cy = await group.add("bob"), await group.add("cy")
        await until(lambda: cy.node.addresses.get(bob.key.public), "Bob's address")
        await group.level()
        assert not find_link(cy, bob)
        await group.founder.stop()
        await wait_linked(bob, cy)
