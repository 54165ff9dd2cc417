"""Invitations of a real node: it pays them, and gets back what nobody took."""

import stat

import pytest

import econode
from identity.keys import PrivateKey, compute_peer_id
from node.machine.clock import read_clock_ms
from node.membership.invitations import routes as invitation_routes
from protocols.ledger.operations.operation import Transfer
from protocols.membership.invitation import read_line
from protocols.pbft.submitter import Submitter
from tests.system.network import run_alone, wait_until

HOUR_MS = 3_600_000


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with run_alone(tmp_path_factory.mktemp("invitations")) as node:
        yield node


def count_free(node, account):
    return node.client.stake(account).accounts[0].free


def get_account(line):
    return compute_peer_id(PrivateKey(read_line(line).seed).public)


def find(node, id_):
    return next(
        each
        for each in node.client.call_pages(invitation_routes.LIST, "invitations").invitations
        if each.id == id_
    )


def test_credits_wait_for_the_newcomer_and_come_back_when_it_is_removed(node):
    before = count_free(node, node.peer_id)
    done = node.econode("invite", "--credits", "500", "--expires", "1h")
    assert "econode join" in done.err
    invitation = read_line(done.out)
    assert done.out.count("\n") == 1
    assert invitation.network.hex() == node.client.status().network_id
    assert [contact.address for contact in invitation.contacts] == [*node.home.load_info().listen]
    assert count_free(node, get_account(done.out)) == 500
    (listed,) = node.econode("invite", "list", "--json").document["invitations"]
    assert (listed["state"], listed["left"]) == ("open", 500)
    assert listed["expires_ms"] == invitation.expires_ms
    assert stat.S_IMODE(node.home.invitations_path.stat().st_mode) == 0o600

    ended = node.econode("invite", "remove", listed["id"], "--json").document
    assert (ended["state"], ended["left"], ended["returned"]) == ("returned", 0, 499)
    # One member alone gets its own fees back.
    assert before - 2 <= count_free(node, node.peer_id) <= before


def test_a_request_that_is_repeated_pays_once_and_the_line_can_be_shown_again(node):
    before = count_free(node, node.peer_id)
    with econode.connect(node.home.path) as owner:
        order = {"credits": 500, "duration_ms": HOUR_MS}
        made = [owner.ask("POST", "/v1/invitations", body=order, key="guest") for _ in "ab"]
    assert made[0] == made[1]
    assert count_free(node, node.peer_id) >= before - 501
    line = node.econode("invite", "show", made[0]["id"]).out
    assert count_free(node, get_account(line)) == 500


def test_what_expired_comes_back_by_itself(node):
    made = node.client.make_invitation(300, 1_000)
    wait_until(lambda: find(node, made.invitation.id).state == "returned", "the credits are back")
    assert count_free(node, get_account(made.line)) == 0


def test_what_expired_while_the_node_was_away_comes_back(node):
    made = node.client.make_invitation(300, 1_500)
    node.kill()
    wait_until(lambda: read_line(made.line).expires_ms < read_clock_ms(), "it expires")
    node.start_alone()
    wait_until(lambda: find(node, made.invitation.id).returned == 299, "the credits are back")


def test_credits_that_are_not_there_leave_no_invitation(node):
    before = node.client.call_pages(invitation_routes.LIST, "invitations")
    done = node.econode("invite", "--credits", "1000000000", "--json")
    assert done.document["error"]["type"].endswith("insufficient-credits")
    assert node.client.call_pages(invitation_routes.LIST, "invitations") == before


def test_the_genesis_is_kept_under_the_id_of_the_network(node):
    network = node.client.status().network_id
    assert (node.home.blobs_path / network[:2] / network).exists()


def test_a_newcomer_is_told_whom_to_call_and_takes_the_credits(network):
    inviting, other = network.nodes[:2]
    wait_until(lambda: inviting.client.status().dialable, "a peer has dialled the inviter")
    made = inviting.client.make_invitation(300, HOUR_MS)
    invitation = read_line(made.line)
    contacts = {compute_peer_id(each.peer): each.address for each in invitation.contacts}
    assert next(iter(contacts)) == inviting.peer_id
    assert contacts == {
        node.peer_id: address
        for node, address in zip(network.nodes, network.addresses, strict=True)
    }
    newcomer = PrivateKey.generate().public
    signer = Submitter(network.genesis.make_committee(), PrivateKey(invitation.seed), 1)
    other.client.submit_operation(signer.sign(Transfer(newcomer, 299)).data)
    wait_until(lambda: find(inviting, made.invitation.id).state == "used", "it is used")
    assert inviting.client.call(invitation_routes.TAKE_BACK, id=made.invitation.id).returned == 0
    assert count_free(inviting, compute_peer_id(newcomer)) == 299


def test_a_damaged_file_is_named_and_the_node_lives(node):
    path = node.home.invitations_path
    good = path.read_bytes()
    node.kill()
    path.write_bytes(good[:-9])
    node.start_alone()
    done = node.econode("invite", "--json")
    assert done.document["error"]["type"].endswith("damaged-invitations")
    assert done.document["error"]["where"] == str(path)
    assert str(path) in str(node.client.status().alarms)
    path.write_bytes(good)
    assert node.client.call_pages(invitation_routes.LIST, "invitations").invitations
