"""Buyers find sellers, and learn their reputation, while all members are off."""

import os
from contextlib import closing

import pytest

import econode
from devnet.bench.jobs.lab import Lab
from devnet.manifest import choose_ports
from devnet.processes import stop_all
from econode.machine import environments, package_index
from tests.models import servers

pytestmark = pytest.mark.full
NATIVE = (
    f"native@{environments.format_capability_version(package_index.PYTHON, package_index.MACHINE)}"
)


def found(lab):
    if len(lab.names) > 1:
        lab.found()
    else:
        lab.start("founder", "up", "--listen", f"/ip4/127.0.0.1/tcp/{choose_ports(1)[0]}")
    lab.wait_trading("founder")


def list_sellers(node, **verdicts):
    body = {"capability": NATIVE, **verdicts}
    return node.ask("POST", "/v1/functions/sellers", body=body)["sellers"]


def has_slots(node):
    return any(each["slots"] for each in list_sellers(node))


def chat(node):
    body = {"model": "tiny", "messages": [{"role": "user", "content": "one"}], "max_tokens": 5}
    return node.ask("POST", "/openai/v1/chat/completions", body=body)["choices"]


def call(node):
    return node.call("b16encode", "N") == b"4E"


def list_offered(node):
    return {each["name"] for each in node.ask("GET", "/v1/capabilities")["capabilities"]}


def read_cover(node):
    return sum(tab["cover"] for tab in node.tabs()["tabs"])


@pytest.mark.parametrize("members", [["founder"], ["founder", "second"]], ids=len)
def test_all_products_sell_after_both_sides_restart_without_the_members(tmp_path, members):
    with closing(Lab(tmp_path, members)) as lab, servers.serving(servers.Plain, "tiny") as server:
        found(lab)
        lab.invite(["seller", "buyer"])
        lab.serve("seller", "base64:b16encode")
        lab.type("seller", "serve", "--openai", server.url, "--permanent")
        lab.type("seller", "share", "on")
        for works in (call, chat, has_slots):
            lab.wait("buyer", works, works.__name__)
        lab.wait("seller", lambda node: read_cover(node) > 500, "see the cover")

        stop_all([lab.nodes.pop("seller")])
        stop_all([lab.sellers.pop("seller")])
        lab.wait("buyer", lambda node: "native" not in list_offered(node), "see the withdrawal")
        stop_all([lab.nodes.pop(name) for name in (*members, "buyer")])
        lab.start("seller")
        lab.wait("seller", read_cover, "start")
        lab.serve("seller", "base64:b16encode")
        lab.start("buyer")
        for works in (call, chat, has_slots):
            lab.wait("buyer", works, works.__name__)
        with lab.connect("buyer") as node, econode.Executor(node=node, local=0) as pool:
            assert pool.submit(os.path.basename, "a/b").result() == "b"


def test_a_seller_without_a_bond_begins_and_is_rated_while_the_founder_is_off(tmp_path):
    def list_blamed(node):
        return [x["peer_id"] for x in node.ask("GET", "/v1/reputation")["direct"] if x["bad"]]

    with closing(Lab(tmp_path, ["founder"])) as lab:
        found(lab)
        for name, port in zip(("seller", "buyer"), choose_ports(2), strict=True):
            line = lab.type("founder", "invite")["line"]
            lab.start(name, "join", line, "--no-share", "--listen", f"/ip4/127.0.0.1/tcp/{port}")
            lab.wait_trading(name)
        for name in ("seller", "buyer"):
            lab.wait(name, lambda x: len(x.ask("GET", "/v1/directory")["cards"]) == 3, "see all")
        seller = lab.type("seller", "status")["peer_id"]
        lab.type("buyer", "peers", "--allow", seller)
        stop_all([lab.nodes.pop(name) for name in ("founder", "buyer")])
        lab.type("seller", "share", "on")
        lab.start("buyer")
        lab.wait("buyer", has_slots, "get credit")

        with lab.connect("buyer") as node:
            list_sellers(node, outvoted=[seller])
        lab.wait("seller", lambda node: list_blamed(node) == [seller], "get the summary")
        lab.start("founder")
        lab.wait_offer("buyer", "native", seller)
