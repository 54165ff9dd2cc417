"""A node that may open few files keeps some for itself: whoever connects waits, and it goes on."""

import contextlib
import os
import resource
import socket

import pytest

from tests.system.network import Network, wait_until

LIMIT = 80


@pytest.mark.full
def test_clients_that_close_nothing_do_not_use_up_a_node(tmp_path):
    network = Network(tmp_path, 1)
    node = network.nodes[0]
    try:
        node.start("--allow-single")
        port = wait_until(lambda: node.client.info.api_port, "a node that answers")
        resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (LIMIT, LIMIT))
        before = _count_open(node)
        with contextlib.ExitStack() as stack:
            for _ in range(2 * LIMIT):
                idle = stack.enter_context(socket.socket())
                idle.settimeout(0.2)
                with contextlib.suppress(OSError):
                    idle.connect(("127.0.0.1", port))
            wait_until(lambda: _count_open(node) > before, "connections that are taken")
            assert _count_open(node) <= LIMIT - 16
        node.forget()
        status = wait_until(lambda: node.client.status(), "a node that answers again")
        assert any("files and sockets" in alarm for alarm in status.alarms)
        assert node.client.transfer(node.peer_id, 1).position > 0
    finally:
        network.end()


def _count_open(node):
    return len(os.listdir(f"/proc/{node.pid}/fd"))
