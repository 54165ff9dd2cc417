"""Networks whose clocks a test sets: each node reads its own from a file."""

import pytest

from econode.machine.syncing import write_atomic
from node.machine.clock import CLOCK_FILE_VARIABLE
from node.problem import Problem
from tests.system.network import RealNode, wait_until

HOUR_S = 3_600
DAY_S = 24 * HOUR_S


def send(node: RealNode, source: str, target: str, amount: int = 5) -> str:
    """The id of a transfer to the node's own account there."""
    return node.client.at(source).export(node.peer_id, amount, target).operation


def wait_arrived(node: RealNode, source: str, operation: str) -> None:
    client = node.client.at(source)
    wait_until(lambda: client.crossing(operation).state == "imported", f"from {source}", 90)


def refuse(node: RealNode, source: str, target: str) -> str:
    """Why a transfer is refused before it is sent."""
    before = node.client.at(source).crossings().borders
    with pytest.raises(Problem) as refused:
        send(node, source, target)
    assert refused.value.remedy
    assert [b.sent for b in node.client.at(source).crossings().borders] == [b.sent for b in before]
    return refused.value.type


def set_clocks(nodes: list[RealNode], ahead_s: int) -> None:
    """From now on the clocks of these nodes are so far ahead of this machine's."""
    for node in nodes:
        path = node.home.path.with_suffix(".clock")
        write_atomic(path, str(ahead_s).encode())
        node.environment[CLOCK_FILE_VARIABLE] = str(path)


def let_agreed_time_follow(node: RealNode, to: RealNode, committee: str) -> None:
    """Batches go by what the clocks showed in the last second: pay until one tells the new time."""
    client = node.client.at(committee)
    old_ms = client.status().agreed_time_ms
    wait_until(
        lambda: (
            client.transfer(to.peer_id, 1)
            and client.status().agreed_time_ms > old_ms + HOUR_S * 1_000
        ),
        f"the new time in {committee}",
    )
