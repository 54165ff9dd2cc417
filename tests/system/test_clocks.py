"""Clocks that are wrong, and then set right, on four real nodes."""

import pytest

from tests.system.days import DAY_S, HOUR_S, let_agreed_time_follow, set_clocks
from tests.system.network import Network, wait_until
from tests.system.trading import open_auction, wait_ended


@pytest.fixture
def network(tmp_path):
    network = Network(tmp_path, 4)
    set_clocks(network.nodes, 2 * HOUR_S)
    try:
        network.start()
        yield network
    finally:
        network.end()


def read_clock(node) -> list[dict[str, str]]:
    findings = node.econode("doctor", "--json").document["findings"]
    return [finding for finding in findings if finding["check"] == "clock"]


def test_deadlines_pass_and_the_wrong_clock_is_named(network):
    first, *others = network.nodes
    terms = ("--lot", "lamp:1", "--cap", 9, "--bid-for", "2s", "--reveal-for", "1s")
    wait_ended(first, open_auction(first, "vickrey", "--sell", *terms))
    ahead_ms = first.client.status().agreed_time_ms
    set_clocks(network.nodes, 0)
    wait_ended(first, open_auction(first, "vickrey", "--sell", *terms))
    assert first.client.status().agreed_time_ms > ahead_ms
    wait_until(lambda: read_clock(first)[0]["message"].startswith("4 of 4"), "clocks agree")
    agreed = read_clock(first)[1]
    assert agreed["level"] == "warn"
    assert "ahead of this clock" in agreed["message"]
    assert "deadlines run an eighth slower" in agreed["remedy"]

    set_clocks([first], HOUR_S)
    wait_until(lambda: read_clock(first)[0]["level"] == "fail", "its own clock")
    assert "s ahead of most members' clocks" in read_clock(first)[0]["message"]
    found = {finding["level"]: finding["message"] for finding in read_clock(others[0])[:2]}
    assert set(found) == {"ok", "warn"}
    assert first.peer_id in found["warn"]
    assert any("only for tests" in alarm for alarm in first.client.status().alarms)
    first.client.transfer(others[0].peer_id, 1)
    network.wait_equal()


@pytest.mark.full
@pytest.mark.parametrize("members", [1, 4])
def test_a_wrong_year_leaves_the_ledger_by_itself(tmp_path, members):
    network = Network(tmp_path, members)
    first, last = network.nodes[0], network.nodes[-1]
    set_clocks(network.nodes, 0)
    try:
        first.start_alone() if members == 1 else network.start()
        tomorrow_ms = first.client.status().agreed_time_ms + 1_000 * DAY_S
        set_clocks(network.nodes, 3_650 * DAY_S)
        let_agreed_time_follow(first, last, "main")
        assert first.econode("invite", "--credits", 20).code == 0
        set_clocks(network.nodes, 0)
        assert any("ahead of this node's clock" in x for x in first.client.status().warnings)
        wait_until(lambda: last.client.status().agreed_time_ms < tomorrow_ms, "the right time", 180)
        assert last.stop() == 0
        assert last.econode("ledger", "verify", "--json").document["valid"]
        last.start_alone()
        terms = ("--lot", "lamp:1", "--cap", 9, "--bid-for", "2s", "--reveal-for", "1s")
        wait_ended(first, open_auction(first, "vickrey", "--sell", *terms))
        network.wait_equal()
        assert '"open"' not in first.econode("invite", "list", "--json").out
        assert last.client.status().agreed_time_ms < tomorrow_ms
    finally:
        network.end()
