"""Three weeks pass at once: credits no longer cross, until a quorum opens the border again."""

import pytest

from tests.system.days import (
    DAY_S,
    let_agreed_time_follow,
    refuse,
    send,
    set_clocks,
    wait_arrived,
)
from tests.system.network import Network, wait_until
from tests.system.town import form

pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def network(tmp_path):
    network = Network(tmp_path, 4)
    set_clocks(network.nodes, 0)
    try:
        network.start()
        yield network
    finally:
        network.end()


def test_a_border_is_opened_again_by_a_quorum(network):
    first, *others = network.nodes
    form(network.nodes, "work", 2_000, 5_000)
    wait_arrived(first, "main", send(first, "main", "work"))
    set_clocks(network.nodes, 21 * DAY_S)
    wait_until(lambda: any("reopen" in alarm for alarm in first.client.status().alarms), "alarm")
    for committee in ("main", "work"):
        let_agreed_time_follow(first, others[0], committee)
    assert refuse(first, "main", "work") == refuse(first, "work", "main") == "stale-border"
    for number, node in enumerate(network.nodes[:3], 1):
        done = node.econode("committee", "reopen", "work", "--json")
        assert done.code == 0, done.out
        borders = done.document["borders"]
        assert [(each["open"], each["committee"]) for each in borders] == [
            (number == 3, "main"),
            (number == 3, "work"),
        ]
    for source, target in (("main", "work"), ("work", "main")):
        wait_arrived(first, source, send(first, source, target))
    late = others[-1].econode("committee", "reopen", "work", "--json")
    assert late.document["error"]["type"].endswith(":nothing-new")
    (alarm,) = first.client.status().alarms
    assert "only for tests" in alarm
    assert first.verify()["valid"]
