"""The devnet notices each new process of a node."""

from queue import SimpleQueue
from unittest.mock import Mock

from devnet.follower import LogPoller


def test_a_restart_counts_although_no_request_has_failed():
    follower, node = LogPoller(1, Mock(), SimpleQueue(), detailed=False), Mock()
    for uptime_s, frames in ((20, 5), (21, 7), (0.5, 2), (1.5, 3)):
        node.status.return_value = Mock(uptime_s=uptime_s, position=0, state_root="", rss_bytes=0)
        node.peers.return_value = Mock(peers=[Mock(frames_out=frames)])
        follower._look(node, is_new_process=follower.sight.status is None)
    assert (follower.processes_seen, follower.frames_sent) == (2, 10)
