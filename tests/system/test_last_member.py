"""A committee keeps its last member, and a quorum."""

from contextlib import closing

import pytest

from devnet.bench.jobs.lab import Lab
from node.problem import Problem
from tests.system.network import Network, wait_until
from tests.system.page_steps import do


def test_a_founder_without_a_successor_cannot_leave(tmp_path):
    with closing(Lab(tmp_path, ("buyer", "seller"))) as lab:
        lab.pair()
        founder = lab.type("buyer", "member", "list")["members"][0]["peer_id"]
        name = next(x for x in lab.names if lab.type(x, "status")["peer_id"] == founder)
        with pytest.raises(Problem, match="members-needed"):
            lab.type(name, "member", "leave")
        assert lab.type(name, "member", "list")["n"] == 1


@pytest.mark.full
def test_a_lost_member_is_removed_before_a_needed_one_leaves(tmp_path):
    network = Network(tmp_path, 4)
    try:
        network.start()
        ann, bob, cy, lost = network.nodes
        lost.kill()
        wait_until(lambda: not all(x.connected for x in bob.client.members().members), "the loss")
        do(cy, "member", "leave", "--yes")
        wait_until(lambda: bob.client.status().n == 3, "three members")
        error = bob.econode("member", "leave", "--yes", "--json").document["error"]
        assert error["type"].endswith(":quorum-needed")
        assert lost.peer_id in error["detail"]
        for member in (ann, bob):
            do(member, "member", "remove", lost.peer_id)
        wait_until(lambda: bob.client.status().n == 2, "the removal")
        do(bob, "member", "leave", "--yes")
        wait_until(lambda: ann.client.status().n == 1, "one member")
    finally:
        network.end()
