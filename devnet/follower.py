"""Watches one node through its API, in a separate thread, and keeps watching when the node
restarts."""

import queue
import threading
import time
from dataclasses import dataclass, replace

from node.client import client
from node.client.client import NodeClient
from node.home.folder import Home
from node.problem import Problem
from node.schemas.capabilities import Capabilities
from node.schemas.connections import Peers
from node.schemas.credits import Stake
from node.schemas.log import LogEntry
from node.schemas.status import Status
from node.schemas.views import Reputation

ENTRIES_PER_READ = 64
FACTS_EVERY_S = 0.25
STATUS_EVERY_S = 1.0
RETRY_S = 0.2


@dataclass(frozen=True, slots=True)
class Sight:
    """The last known status of a node. `error` is empty while it answers."""

    status: Status | None = None
    peers: Peers | None = None
    capabilities: Capabilities | None = None
    stake: Stake | None = None
    reputation: Reputation | None = None
    rss_bytes_max: int = 0
    error: str = "not started"


Arrival = tuple[float, LogEntry]
"""The time when a node reported a log entry (by this machine's timer), and the entry."""


class LogPoller(threading.Thread):
    """Polls one node's log entries and status; if `detailed`, also stakes, scores and capabilities.

    Other threads may read `sight`, `heads`, `processes_seen` and `roots`: this thread only replaces
    them or adds to them in one step. Entries go into `arrivals`; only their hashes are kept here.
    """

    def __init__(
        self, number: int, home: Home, arrivals: queue.SimpleQueue[Arrival], *, detailed: bool
    ) -> None:
        super().__init__(name=f"follower-{number}", daemon=True)
        self.number = number
        self.sight = Sight()
        self.heads: dict[int, bytes] = {}
        """The hash of each log entry by position, as the node reported it."""
        self.processes_seen = 0
        """How many of the node's processes have answered so far; each restart adds one."""
        self.roots: dict[int, bytes] = {}
        self._home = home
        self._arrivals = arrivals
        self._detailed = detailed
        self._stopping = threading.Event()
        self._next = 0
        self._frames_before = 0
        self._frames = 0

    def stop(self) -> None:
        self._stopping.set()

    @property
    def frames_sent(self) -> int:
        """Frames that the node sent to its peers, over all restarts."""
        return self._frames_before + self._frames

    def run(self) -> None:
        while not self._stopping.is_set():
            try:
                with client.connect(self._home) as node:
                    self._follow(node)
            except Problem as problem:
                self.sight = replace(self.sight, error=problem.detail)
            self._stopping.wait(RETRY_S)

    def _follow(self, node: NodeClient) -> None:
        self._look(node, is_new_process=True)
        next_status_s = time.monotonic() + STATUS_EVERY_S
        while not self._stopping.is_set():
            if time.monotonic() >= next_status_s:
                self._look(node)
                next_status_s = time.monotonic() + STATUS_EVERY_S
            page = node.facts(self._next, ENTRIES_PER_READ)
            for entry in page.entries:
                self.heads[entry.position] = bytes.fromhex(entry.hash)
                self._next = entry.position + 1
                self._arrivals.put((time.monotonic(), entry))
            if len(page.entries) < ENTRIES_PER_READ:
                self._stopping.wait(FACTS_EVERY_S)

    def _look(self, node: NodeClient, is_new_process: bool = False) -> None:
        status = node.status()
        peers = node.peers()
        # The client's own retries can hide a quick restart, so that only the uptime shows it.
        earlier = self.sight.status
        if is_new_process or (earlier is not None and status.uptime_s < earlier.uptime_s):
            self._frames_before = self.frames_sent
            self.processes_seen += 1
        self.roots[status.position] = bytes.fromhex(status.state_root)
        self._frames = sum(peer.frames_out for peer in peers.peers)
        seen = replace(
            self.sight,
            status=status,
            peers=peers,
            rss_bytes_max=max(self.sight.rss_bytes_max, status.rss_bytes),
            error="",
        )
        if self._detailed:
            seen = replace(
                seen,
                stake=node.stake(),
                reputation=node.reputation(),
                capabilities=node.capabilities(),
            )
        self.sight = seen
