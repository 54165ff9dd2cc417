"""Any two homes connect, or are told their remedy. The manual's tables are the expected values."""

import re
from itertools import combinations_with_replacement, product
from pathlib import Path

import pytest

import econode
from devnet.bench.jobs.sites import replace_index
from devnet.namespaces import Internet, InternetAccess
from tests.system.homes import await_value, open_homes

MANUAL = Path(__file__).parents[2] / "docs/reference/networking.md"


def read_cell(corner, row, column):
    table = re.search(rf"(?m)^\| {corner} .*\n(\|.*\n)+", MANUAL.read_text())[0]
    rows = [[cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines()]
    return next(cells for cells in rows if cells[0] == row)[rows[0].index(column)]


@pytest.mark.full
@pytest.mark.parametrize(("ann", "bob"), list(product(InternetAccess, InternetAccess)))
def test_each_pairing_alone(tmp_path, ann, bob):
    with open_homes(tmp_path, ann=ann, bob=bob) as homes:
        outcome = homes.join("bob", "ann", homes.found_with("ann", "--stun"), "--stun")
        assert outcome == read_cell("inviter", ann, bob)
        if outcome != "VPN or relay":
            homes.wait_link("bob", "ann", "direct")


@pytest.mark.full
@pytest.mark.parametrize(("ann", "bob"), list(combinations_with_replacement(InternetAccess, 2)))
def test_each_pairing_with_a_third_node(tmp_path, ann, bob):
    expected = read_cell("with a third node", ann, bob)
    assert expected == read_cell("with a third node", bob, ann)
    with open_homes(tmp_path, ann=ann, bob=bob) as homes:
        homes.join("ann", "server", homes.found_with("server"), "--offer", "file-stats")
        homes.join("bob", "server", homes.type("server", "invite")["line"])
        homes.wait_link("bob", "ann", expected)
        homes.see("bob", "server")
        homes.switch_off("server")
        homes.wait_link("bob", "server", None)
        homes.wait_link("bob", "ann", "direct" if expected == "direct" else None)


def test_two_homes_without_an_open_port_connect_and_run_a_function(tmp_path, monkeypatch):
    monkeypatch.setenv("ECONODE_CACHE", str(tmp_path / "cache"))
    with (
        replace_index(tmp_path / "wheels"),
        open_homes(
            tmp_path, ann=InternetAccess.KEEPS_PORTS, bob=InternetAccess.KEEPS_PORTS
        ) as homes,
    ):
        line = homes.found_with("ann", "--stun", "--share")
        assert homes.join("bob", "ann", line, "--stun") == "reply"
        homes.wait_link("bob", "ann", "direct")
        homes.wait_offer("bob", "native", homes.peer_ids["ann"])
        with homes.visit("bob"), econode.Executor(node=homes.connect("bob"), local=0) as pool:
            assert pool.submit(pow, 6, 2).result(120) == 36


@pytest.mark.full
def test_two_homes_meet_by_a_reply_and_again_after_restarts_and_a_move(tmp_path):
    with open_homes(
        tmp_path, ann=InternetAccess.KEEPS_PORTS, bob=InternetAccess.DOUBLE_NAT
    ) as homes:
        line = homes.found_with("ann", "--stun")
        assert homes.join("bob", "ann", line) == "VPN or relay"
        assert homes.join("bob", "ann", line, "--stun") == "reply"
        homes.wait_link("ann", "bob", "direct")
        for name in ("ann", "bob"):
            homes.switch_off(name)
        for name in ("bob", "ann"):
            homes.run(name, "up", "--no-stun")
        homes.wait_link("ann", "bob", "direct")

        homes.internet.set_connected("bob", False)
        homes.wait_link("ann", "bob", None)
        homes.wait_link("bob", "ann", None)
        homes.internet.set_connected("bob", True)
        homes.wait_link("ann", "bob", "direct")

        homes.run("ann", "up", "--stun")
        for moved in ("bob", "ann"):
            homes.wait_link("ann", "bob", "direct")
            homes.internet.renumber(moved)
            homes.wait_link("ann", "bob", None)
            line = homes.type("ann", "invite")["line"]
            homes.accept("ann", homes.type("bob", "join", line, "--stun")["reply"])
        homes.wait_link("ann", "bob", "direct")


def test_partners_find_each_other_after_a_restart_while_the_founder_is_off(tmp_path):
    with open_homes(
        tmp_path, ann=InternetAccess.KEEPS_PORTS, bob=InternetAccess.KEEPS_PORTS
    ) as homes:
        homes.join("ann", "server", homes.found_with("server"), "--offer", "file-stats")
        homes.join("bob", "server", homes.type("server", "invite")["line"])
        homes.wait_link("bob", "ann", "direct")
        homes.switch_off("server")
        homes.switch_off("ann")
        homes.run("bob", "up")
        homes.run("ann", "up")
        homes.wait_link("bob", "ann", "direct")


@pytest.mark.full
def test_a_hidden_partner_finds_a_running_founder_whose_outside_address_has_changed(tmp_path):
    with open_homes(
        tmp_path, ann=InternetAccess.KEEPS_PORTS, bob=InternetAccess.RANDOM_PORTS
    ) as homes:
        homes.internet.forward("ann", 4710)
        line = homes.found_with("ann", "--address", f"{homes.internet.addresses['ann']}:4710")
        homes.join("server", "ann", line)
        homes.join("bob", "ann", homes.type("ann", "invite")["line"])
        homes.wait_link("bob", "server", "direct")
        homes.wait_link("bob", "ann", "direct")
        homes.internet.renumber("ann")
        homes.wait_link("bob", "ann", "relayed")
        homes.wait_trading("bob")


def test_a_relay_without_an_account_joins_homes_with_random_ports(tmp_path):
    access = dict.fromkeys(("ann", "bob", "cy"), InternetAccess.RANDOM_PORTS)
    with open_homes(tmp_path, **access) as homes:
        homes.found_with("ann", "--stun")
        findings = str(homes.type("ann", "doctor"))
        assert "the router changes ports" in findings
        network = re.search(r"econode relay (\w+)", findings)[1]
        homes.run("server", "relay", network)
        relay = homes.read("server", r"(?<=up --relay )\S+(?=\n)")
        line = homes.found_with("ann", "--relay", relay)
        assert homes.join("bob", "ann", line, "--offer", "file-stats") == "joins"
        assert homes.join("cy", "ann", homes.type("ann", "invite")["line"]) == "joins"
        homes.wait_link("bob", "ann", "relayed")
        homes.wait_link("cy", "bob", "relayed")
        homes.switch_off("server")
        homes.wait_link("bob", "ann", None)
        homes.run("server", "relay", network)
        homes.wait_link("bob", "ann", "relayed")


@pytest.mark.full
def test_a_partner_without_a_link_is_online_until_it_stops(tmp_path):
    with open_homes(
        tmp_path, ann=InternetAccess.RANDOM_PORTS, bob=InternetAccess.RANDOM_PORTS
    ) as homes:
        homes.join("ann", "server", homes.found_with("server"))
        homes.join("bob", "server", homes.type("server", "invite")["line"])
        await_value(lambda: homes.see("bob", "ann").get("online"))
        assert homes.see("bob", "ann")["link"] is None
        homes.switch_off("ann")
        await_value(lambda: not homes.see("bob", "ann")["online"])


@pytest.mark.full
def test_a_friend_reaches_a_second_machine_in_the_founders_home(tmp_path, monkeypatch):
    enter = Internet.enter
    monkeypatch.setattr(Internet, "enter", lambda self, x: enter(self, x.replace("desk", "ann")))
    with open_homes(
        tmp_path, ann=InternetAccess.KEEPS_PORTS, bob=InternetAccess.KEEPS_PORTS
    ) as homes:
        homes.join("bob", "ann", homes.found_with("ann", "--stun"), "--stun")
        homes.join("desk", "ann", homes.type("ann", "invite")["line"], "--offer", "file-stats")
        await_value(lambda: homes.see("bob", "desk").get("link"))
