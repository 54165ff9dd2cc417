"""The founder of a network is gone for good, and its partners go on by the commands alone."""

import json
import re
from contextlib import suppress
from pathlib import Path

import pytest
from msgspec.structs import replace

from econode import connect
from econode.errors import Error
from node.home.config_edits import set_key
from protocols.ledger.successor.proof import decode_offer, encode_offer
from tests.system.network import RealNode, wait_until
from tests.system.page_steps import do, make_address

OFFER = """
[[capability]]
name = "upper"
kind = "command"
target = ["tr", "a-z", "A-Z"]
version = "1"
"""


@pytest.fixture
def owners(tmp_path):
    nodes = [RealNode(tmp_path / name) for name in ("ann", "bob", "cy", "di")]
    yield nodes
    for node in nodes:
        node.end()


def count_credits(node):
    accounts = node.client.stake().accounts
    return {x.peer_id: x.free + x.bonded + x.locked + x.escrow for x in accounts}


def call(node):
    def ask():
        with suppress(Error), connect(node.home.path) as client:
            return client.call("upper", "a") == b"A"

    wait_until(ask, "a call")


def wait_note(node, word):
    search = ("memory", "search", word, "--space", "lab")
    wait_until(lambda: f"the {word} leaks" in node.econode(*search).out, f"the note on the {word}")


def read_surplus(node):
    return next(iter(do(node, "returns")["partners"]), {"surplus": 0, "returned": 0})


def return_now(node, share):
    """A node that has run for a minute has had today's round of returns, so it must forget that."""
    do(node, "returns", "0%")  # then the node leaves the file alone
    path = node.home.path / "returns.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | {"day": None}))
    do(node, "returns", share)


def set_up(ann, bob, cy, di):
    ann.run("up", "--listen", make_address())
    wait_until(lambda: re.search(r"join econode1-", ann.read_log()), "the invitation")
    do(ann, "space", "new", "lab")
    for node in (bob, cy, di):
        do(node, "join", do(ann, "invite")["line"], "--no-start", "--listen", make_address())
        do(ann, "space", "allow", "lab", node.peer_id)
    with bob.home.config_path.open("a") as config:
        config.write(OFFER)
    set_key(bob.home.config_path, "agent", "price_base", 300)
    for node in (bob, cy, di):
        node.run("up")
        wait_until(lambda node=node: node.client.status().own.free, "credits")
    do(ann, "memory", "add", "the pump leaks", "--space", "lab")
    for node in (bob, cy):
        do(node, "space", "join", f"{ann.peer_id}/lab")
        wait_note(node, "pump")
    do(cy, "name", "set", "cy")
    do(cy, "memory", "add", "my own valve")
    do(cy, "token", "new", "agent")


@pytest.mark.full
@pytest.mark.timeout(600)
def test_survivors_go_on_with_credits_names_and_notes(owners, tmp_path):
    ann, bob, cy, di = owners
    set_up(*owners)
    di.stop()
    for _ in range(510):  # beyond a snapshot, which Di has not seen
        ann.client.transfer(di.peer_id, 1)
    call(cy)
    ann.kill()
    wait_until(lambda: "STOPPED" in bob.econode("status").out, "the lost quorum")
    for _ in range(5):  # more than a tab covers
        call(cy)
    before = count_credits(bob)
    assert "is using this home" in bob.econode("successor", "found").err
    bob.stop()
    cy.stop()

    founded = do(bob, "successor", "found")
    assert do(bob, "successor", "found") == founded
    assert founded["network_id"] != ann.home.load_genesis().compute_network_id().hex()
    genesis, proof = decode_offer(Path(founded["file"]).read_bytes())
    assert proof.snapshot
    forged = tmp_path / "forged"
    richer = replace(genesis.members[0], free=10**9)
    forged.write_bytes(encode_offer(replace(genesis, members=(richer,)), proof))
    assert "free credits for" in cy.econode("successor", "follow", forged).err
    bob.run("up")
    wait_until(lambda: bob.client.status().own.offers, "Bob's offer")
    assert count_credits(bob) == before | {bob.peer_id: pytest.approx(before[bob.peer_id], abs=20)}

    do(cy, "successor", "follow", founded["file"])
    cy.run("up")
    wait_until(lambda: read_surplus(bob)["surplus"] >= 1_500, "the pay for the calls without Ann")
    assert do(bob, "returns")["daily_ppm"] == 20_000
    return_now(bob, "20%")
    wait_until(lambda: read_surplus(bob)["returned"] >= 300, "a return")
    call(cy)
    assert "my own valve" in cy.econode("memory", "search", "valve").out
    do(cy, "memory", "add", "the roof leaks", "--space", "lab")

    assert "+510 credits" in di.econode("successor", "follow", founded["file"]).err
    di.run("up")
    wait_until(lambda: di.client.status().trading.works, "Di's connection")
    do(di, "space", "join", f"{ann.peer_id}/lab")
    wait_note(di, "pump")
    wait_note(di, "roof")
    wait_until(lambda: re.search(r"\bcy\b", di.econode("name", "list").out), "Cy's name")
    do(di, "stake", "transfer", cy.peer_id, "5")
    for node in (bob, cy, di):
        assert not node.client.status().alarms
        do(node, "ledger", "verify")
    bob.stop()
    cy.stop()
    do(bob, "successor", "follow", do(cy, "successor", "found")["file"], "--accept-differences")
