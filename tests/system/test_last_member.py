"""A committee keeps its last member."""

from contextlib import closing

import pytest

from devnet.bench.jobs.lab import Lab
from node.problem import Problem


def test_a_founder_without_a_successor_cannot_leave(tmp_path):
    with closing(Lab(tmp_path, ("buyer", "seller"))) as lab:
        lab.pair()
        founder = lab.type("buyer", "member", "list")["members"][0]["peer_id"]
        name = next(x for x in lab.names if lab.type(x, "status")["peer_id"] == founder)
        with pytest.raises(Problem, match="members-needed"):
            lab.type(name, "member", "leave")
        assert lab.type(name, "member", "list")["n"] == 1
