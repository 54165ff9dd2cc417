"""Members are gone for good: the others vote one out, and another key into the place of one."""

import shutil

import pytest

from identity.keys import PrivateKey, compute_peer_id
from node.routes import core as core_routes
from node.schemas.members import Vote
from tests.system.days import DAY_S, let_agreed_time_follow, set_clocks
from tests.system.network import BOND, FREE, Network, RealNode, read_place, wait_until

ANY_PORT = "/ip4/127.0.0.1/tcp/0"
GUEST, HEIR = PrivateKey(b"g" * 32), PrivateKey(b"h" * 32)


@pytest.fixture
def village(tmp_path):
    # From version 8 on, a jump of the clocks counts as an outage, and lets no week pass.
    network = Network(tmp_path, 4, accounts=[GUEST, HEIR], semantics=7)
    try:
        set_clocks(network.nodes, 0)
        network.start()
        yield network
    finally:
        network.end()


@pytest.fixture
def heir(tmp_path):
    node = RealNode(tmp_path / "heir")
    yield node
    node.end()


@pytest.mark.full
def test_a_committee_outlives_one_home_after_another(village, newcomer, heir):
    first, second, third, gone = village.nodes
    line, other_line, lost = village.invite(GUEST), village.invite(HEIR), gone.peer_id
    set_clocks([newcomer, heir], 0)
    gone.kill()
    shutil.rmtree(gone.home.path)
    newcomer.run("join", line, "--listen", ANY_PORT, "--member")
    wait_until(lambda: "member" in newcomer.client.status().roles, f"{newcomer.log_path}")
    members = [first, second, third, newcomer]
    wait_until(lambda: first.client.status().n == 5, "five members")

    for voter in members[1:]:
        assert (
            voter.client.call(core_routes.VOTE, Vote(member=lost, successor=None)).fact["member"]
            == lost
        )
    assert "3 of 4 votes: remove it" in first.econode("member", "list").out
    done = first.econode("member", "remove", lost)
    assert done.code == 0, done.err
    for node in members:
        wait_until(lambda node=node: node.client.status().n == 4, f"{node.log_path}")
    assert lost not in [member.peer_id for member in first.client.members().members]

    second.kill()
    first.client.transfer(compute_peer_id(GUEST.public), 1)
    newcomer.client.transfer(first.peer_id, 1)
    wait_until(lambda: read_place(newcomer) == read_place(first), "one position and head")

    heir.run("join", other_line, "--listen", ANY_PORT)
    wait_until(lambda: read_place(heir) == read_place(first), f"{heir.log_path}")
    early = heir.econode("member", "join", "--replaces", second.peer_id, "--json").document
    assert early["error"]["type"] == "urn:econode:problem:too-few-votes"
    for voter in (first, third, newcomer):
        done = voter.econode("member", "replace", second.peer_id, heir.peer_id)
        assert done.code == 0, done.err
    done = heir.econode("member", "join", "--replaces", second.peer_id)
    assert (done.code, "unless vetoed" in done.out) == (0, True), done.err
    assert "being replaced" in heir.econode("member", "list").out
    assert "member" not in heir.client.status().roles
    set_clocks([first, third, newcomer, heir], 7 * DAY_S + 60)
    let_agreed_time_follow(first, third, "main")
    wait_until(lambda: "member" in heir.client.status().roles, f"{heir.log_path}")
    (account,) = first.client.stake(heir.peer_id).accounts
    assert (account.bonded, account.free > FREE) == (BOND, True)
