"""The commands for restores, splits and seats, on a network made by `up` and `join`."""

import json
import shutil
from pathlib import Path

import pytest

from identity.keys import PrivateKey, dump_private_key
from node.home.config_edits import set_key
from node.membership.invitations import routes as invitation_routes
from tests.membership.invitations.test_up_on_nodes import find_line
from tests.system.network import RealNode, wait_reached, wait_until
from tests.system.page_steps import do, make_address


@pytest.fixture
def pair(tmp_path, request):
    """The founder, the partner, and the partner's address. A parameter names a network that is
    founded from a genesis file."""
    ann, bob, address = RealNode(tmp_path / "ann"), RealNode(tmp_path / "bob"), make_address()
    try:
        listen = ("--listen", make_address())
        if name := getattr(request, "param", None):
            do(ann, "init", *listen)
            do(ann, "genesis", "new", name)
            set_key(ann.home.config_path, "consensus", "allow_single", True)
        ann.run("up", *(() if name else listen))
        bob.run("join", find_line(ann.read_log), "--listen", address)
        wait_code(bob, "")
        yield ann, bob, address
    finally:
        ann.end()
        bob.end()


def wait_code(node, code):
    wait_until(lambda: node.client.status().trading.code == code, f"{node.log_path}: {code}", 120)


def read_free(node, owner):
    return node.client.stake(owner.peer_id).accounts[0].free


@pytest.mark.timeout(600)
@pytest.mark.full
def test_the_founder_returns_from_its_key_and_a_split_is_ended(pair, tmp_path):
    ann, bob, address = pair
    key = shutil.copy(ann.home.key_path, tmp_path / "node.key")
    stranger = tmp_path / "stranger.key"
    stranger.write_text(dump_private_key(PrivateKey.generate(), None))
    wait_reached(bob, do(ann, "stake", "transfer", bob.peer_id, 1_000)["position"])
    free = read_free(bob, bob)
    ann.kill()
    shutil.rmtree(ann.home.path)
    for given, kind in ((stranger, "no-genesis"), (key, "unreachable")):
        to = address if given == stranger else make_address()
        done = ann.econode("ledger", "restore", "--key", given, "--from", to, "--json")
        assert done.document["error"]["type"].endswith(kind)
        assert not ann.home.path.exists()

    do(ann, "ledger", "restore", "--key", key, "--from", f"127.0.0.1:{address.split('/')[-1]}")
    ann.run("up")
    wait_code(ann, "")
    assert read_free(ann, bob) == free
    do(ann, "ledger", "backup", tmp_path / "backup", "--with-key")
    wait_reached(bob, do(ann, "stake", "transfer", bob.peer_id, 5_000)["position"])
    assert bob.stop() == ann.stop() == 0
    shutil.rmtree(ann.home.path)
    do(ann, "ledger", "restore", tmp_path / "backup")
    ann.run("up")
    wait_code(ann, "awaits-partners")
    first, second, *_ = ann.econode("status").out.splitlines()
    assert bob.peer_id in first
    assert "econode ledger resume" in second
    assert f"is lost: {bob.peer_id} (not connected)" in ann.econode("ledger", "resume").err
    do(ann, "stake", "transfer", bob.peer_id, 1)

    bob.run("up")
    wait_code(bob, "ledger-split")
    assert bob.econode("doctor").code == 1
    assert bob.econode("stake", "transfer", ann.peer_id, 1).code == 1
    assert "only a member" in bob.econode("ledger", "resume").err
    assert bob.stop() == 0
    loss = do(bob, "ledger", "rejoin")
    assert [(each["payee"], each["amount"]) for each in loss["payments"]] == [(bob.peer_id, 5_000)]
    assert json.loads(Path(loss["folder"], "lost.json").read_text())["credits"] == 5_000
    bob.run("up")
    wait_until(lambda: read_free(bob, bob) == free + 1, "the founder's history")
    wait_reached(ann, do(bob, "stake", "transfer", ann.peer_id, 1)["position"])
    assert bob.verify()["valid"]
    assert "reader_failed" not in bob.read_log()
    assert ann.client.call_pages(invitation_routes.LIST, "invitations").invitations == ()


@pytest.mark.timeout(600)
@pytest.mark.parametrize("pair", ["lab"], indirect=True)
def test_the_founder_is_told_the_risk_of_each_open_seat(pair, tmp_path):
    ann, bob, _ = pair
    asked = bob.econode("member", "join")
    assert (asked.code, f"`econode member admit {bob.peer_id}`" in asked.err) == (1, True)
    assert "asks for a seat" in ann.econode("member", "list").out
    assert do(bob, "member", "leave") == {"withdrawn": True}
    invited = ann.econode("invite", "--member")
    assert "a committee of two stops" in invited.err
    cy = RealNode(tmp_path / "cy")
    try:
        cy.run("join", invited.out.strip(), "--member", "--listen", make_address())
        wait_until(lambda: ann.client.status().n == 2, "the invited member", 120)
        assert "committee of three" in ann.econode("member", "admit", bob.peer_id).err
        wait_until(lambda: bob.client.status().n == 2, "the partner knows of it")
        do(bob, "member", "join")
    finally:
        cy.end()
