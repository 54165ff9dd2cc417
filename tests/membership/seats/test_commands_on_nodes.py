"""A network that an earlier release made by `up` moves to seats by consent, by the commands
alone."""

import re

import pytest

from tests.system.network import ROOT, RealNode, wait_until
from tests.system.page_steps import do, make_address
from tests.system.releases import unpack_release
from tests.system.terminal import on_terminal

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def owners(tmp_path):
    nodes = [RealNode(tmp_path / name) for name in ("ann", "bob", "cy", "di")]
    yield nodes
    for node in nodes:
        node.end()


def list_states(node):
    return {each.peer_id: each.state for each in node.client.members().applicants}


def found_with_earlier_release(ann, bob, program):
    ann.root = bob.root = program
    ann.run("up", "--listen", make_address())
    (line,) = wait_until(lambda: re.findall(r"join (econode1-\S+)\s", ann.read_log()), "the line")
    bob.run("join", line, "--listen", make_address())
    wait_until(lambda: bob.client.status().own.free, "Bob's credits")
    assert (bob.stop(), ann.stop()) == (0, 0)
    ann.root = bob.root = ROOT


@pytest.mark.full
def test_a_lone_founder_upgrades_and_invitations_carry_its_consent(owners, tmp_path):
    ann, bob, cy, di = owners
    found_with_earlier_release(ann, bob, unpack_release("f276da20", tmp_path))
    ann.run("up", "--no-share")
    wait_until(lambda: "econode upgrade consent" in ann.read_log(), "the offer in the log")
    assert ann.client.status().semantics == 6
    assert ann.stop() == 0
    with on_terminal(ann, b"y\n", "up") as read:
        wait_until(lambda: "follows version 8 now" in read(), "the upgrade")

    ann.run("up")
    with on_terminal(bob, b"y\n", "up", "--no-share") as read:
        wait_until(lambda: list_states(ann) == {bob.peer_id: "waiting"}, "Bob's application")
        assert "may it help to keep the ledger?" in read()
    shown = ann.econode("status").out
    assert re.search(r"depends on +this node \(the only member\)", shown)
    assert f"econode member admit {bob.peer_id}" in shown

    without, with_seat = ann.econode("invite", "--no-seat"), ann.econode("invite")
    assert ("one seat" in without.err, "one seat" in with_seat.err) == (False, True)
    cy.run("join", without.out.strip(), "--listen", make_address(), "--volunteer")
    wait_until(lambda: cy.peer_id in list_states(ann) if cy.home.is_initialised() else 0, "Cy")
    di.run("join", with_seat.out.strip(), "--listen", make_address(), "--volunteer")
    wait_until(lambda: "candidate" in di.client.status().roles, "Di's admission")
    assert list_states(ann) == {
        bob.peer_id: "waiting",
        cy.peer_id: "waiting",
        di.peer_id: "admitted",
    }
    assert "waits for a day of steady connection" in ann.econode("member", "list").out

    assert "a candidate" in di.econode("member", "join").out
    do(ann, "member", "admit", di.peer_id, "--refuse")
    wait_until(lambda: list_states(ann)[di.peer_id] == "refused", "the refusal")
    assert do(cy, "member", "leave") == {"withdrawn": True}
    assert cy.peer_id not in list_states(ann)
    assert "carries 53" in cy.econode("invite").err  # a third of about 16,000
    bob.run("up", "--no-volunteer")
    wait_until(lambda: bob.peer_id not in list_states(ann), "Bob's withdrawal")
    assert ann.client.status().n == 1


@pytest.mark.full
def test_up_names_a_partner_that_is_too_old_for_a_switch(owners, tmp_path):
    ann, bob, *_ = owners
    release = unpack_release("b6d4dc9e", tmp_path)
    found_with_earlier_release(ann, bob, release)
    bob.root = release
    bob.run("up", "--no-share")
    ann.run("up", "--no-share")
    wait_until(lambda: f"must upgrade first: {bob.peer_id}" in ann.read_log(), "Bob's name")
    assert bob.stop() == 0
    wait_until(lambda: bob.peer_id in ann.client.upgrades().unreachable, "Bob's absence")
    bob.root = ROOT
    bob.run("up", "--no-share")
    wait_until(lambda: "too old" not in ann.econode("upgrade", "status").err, "Bob's new program")
