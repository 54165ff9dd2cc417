"""Records how sellers' scores for commands, functions and models change over time.

Buyers publish only their latest counts, so the past cannot be computed from their logs.
"""

from heapq import nlargest
from typing import Annotated, Literal

import msgspec
import trio

from identity.keys import compute_peer_id
from node.calls.roles import BillListener
from node.machine.beat import find_beat
from node.machine.clock import read_clock_ms
from node.monitoring.partners.history_file import HistoryFile
from node.place import NodeContext
from node.services.direct_scores import DirectScores
from protocols.bounded import put_newest

FILE = "score-history.json"
FILE_BYTES_MAX = 1 << 21
SELLERS_MAX = 64
POINTS_MAX = 128
_SAMPLE_SECONDS = 60.0
_GATHER_SECONDS = 3.0
"""A sample reads every buyer's summary, so the purchases of this time share one."""
Point = tuple[int, int]
"""A time in milliseconds, and the score from then on."""
_Points = Annotated[tuple[Point, ...], msgspec.Meta(min_length=1, max_length=POINTS_MAX)]


class _File(msgspec.Struct, frozen=True):
    version: Literal[1]
    sellers: Annotated[dict[str, _Points], msgspec.Meta(max_length=SELLERS_MAX)]


def add_point(points: tuple[Point, ...], now_ms: int, score_ppm: int) -> tuple[Point, ...]:
    """Append a changed score. A full history loses every second point of its older half."""
    if points and points[-1][1] == score_ppm:
        return points
    if len(points) >= POINTS_MAX:
        points = points[: POINTS_MAX // 2 : 2] + points[POINTS_MAX // 2 :]
    time_ms = max(now_ms, points[-1][0]) if points else now_ms  # the clock may have been set back
    return (*points, (time_ms, score_ppm))


class ScoreHistory(BillListener):
    """Samples the scores soon after this node's own purchases, and every minute for gossip."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._scores = node.services[DirectScores]
        self._file = HistoryFile(
            node.home.path / FILE, _File, FILE_BYTES_MAX, "the chart of reputation begins anew"
        )
        self._points: dict[str, tuple[Point, ...]] = {}
        self._has_bought = trio.Event()

    def note_bill(self, buyer: bytes, seller: bytes, run_ms: int, price: int) -> None:
        if buyer == self._node.key.public:
            self._has_bought.set()

    def get_points(self, peer: str) -> tuple[Point, ...]:
        return self._points.get(peer, ())

    def sample(self) -> None:
        """Note the scores of the most rated sellers. Any buyer can rate made-up keys, so only
        accounts count."""
        masses = self._scores.list_masses(age_s_max=0.0)
        sellers = filter(self._node.main.is_account, masses)
        for seller in nlargest(SELLERS_MAX, sellers, key=lambda x: masses[x].good + masses[x].bad):
            peer = compute_peer_id(seller)
            before = self.get_points(peer)
            points = add_point(before, read_clock_ms(), masses[seller].score_ppm())
            put_newest(self._points, peer, points, SELLERS_MAX)
            self._file.is_changed |= points is not before

    async def load(self) -> None:
        if stored := self._file.read():
            self._points = stored.sellers

    async def run(self) -> None:
        while True:
            with trio.move_on_at(find_beat(_SAMPLE_SECONDS)):
                while True:
                    await self._has_bought.wait()
                    await trio.sleep(_GATHER_SECONDS)
                    self._has_bought = trio.Event()
                    self.sample()
            self.sample()
            await self.leave()

    async def leave(self) -> None:
        await self._file.save_changes(lambda: _File(1, dict(self._points)))

    def list_warnings(self) -> list[str]:
        return self._file.warnings
