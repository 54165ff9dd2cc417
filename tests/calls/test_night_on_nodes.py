"""Two partners call each other while the founder, the only member, is off."""

from base64 import b16encode
from contextlib import closing

import pytest

from devnet.bench.jobs.lab import Lab
from devnet.manifest import choose_ports
from devnet.processes import stop_all
from protocols.calls.reserves import RENEWALS_MAX
from protocols.calls.tabs import UNSPENT_MAX
from tests.system.network import econode


def read_prepaid(node):
    return node.ask("GET", "/v1/status")["prepaid"]


@pytest.mark.full
def test_calls_go_on_after_both_partners_restart_without_the_founder(tmp_path):
    with closing(Lab(tmp_path, ["founder"])) as lab:
        lab.start("founder", "up", "--listen", f"/ip4/127.0.0.1/tcp/{choose_ports(1)[0]}")
        lab.wait_trading("founder")
        lab.invite(["seller", "buyer"])
        lab.serve("seller", "base64:b16encode")
        seller = lab.type("seller", "status")["peer_id"]
        lab.wait_offer("buyer", "b16encode", seller)
        with lab.connect("buyer") as node:
            assert node.call("b16encode", "evening") == b16encode(b"evening")
        full = UNSPENT_MAX - RENEWALS_MAX
        lab.wait("buyer", lambda node: read_prepaid(node)["credits"] == full, "fund ahead")
        lab.wait("seller", lambda node: node.tabs()["tabs"][0]["cover"] > full, "see the cover")

        stop_all([lab.nodes.pop("founder")])
        stop_all([lab.nodes.pop("buyer")])
        lab.stop("seller")
        for name in ("seller", "buyer"):
            lab.start(name)
        for name in ("seller", "buyer"):
            lab.wait(name, lambda node: bool(read_prepaid(node)), "start")
        lab.serve("seller", "base64:b16encode")
        lab.wait("buyer", lambda node: node.call("b16encode", "N") == b"4E", "call")
        with lab.connect("buyer") as node:
            while read_prepaid(node)["credits"] > full - 50:  # more than the first call's cover
                assert node.call("b16encode", bytes(4 << 20)) == b"0" * (8 << 20)
            left = read_prepaid(node)["credits"]
        for verb in ("status", "tabs"):
            text = " ".join(econode(verb, "--home", tmp_path / "buyer").out.split())
            assert "direct calls still work until " in text
            assert f"for {left} credits at 1 seller" in text
