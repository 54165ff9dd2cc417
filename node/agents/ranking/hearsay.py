"""Reads the ratings that other buyers have published in their logs."""

from collections import defaultdict
from functools import cache

import trio

from crdt.directory import Touched
from identity.errors import InvalidBytes
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.services.inviter_book import InviterBook
from node.services.raters import list_raters
from protocols.agents.ranking.records import AnswerCounts
from protocols.agents.ranking.reports import REPORTS_ADDRESS, Hearsay, Report, decode_reports

_CACHE_SECONDS = 2.0
"""Credits and inviters change without a new report, so they are read again after this time."""
_AGEING_SECONDS = 3_600.0


class HearsayReader:
    """Gives the other buyers' reports on each capability."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._inviters = node.services.list_of(InviterBook)
        self._decoded: dict[bytes, tuple[Report, ...]] = {}
        self._by_capability: dict[str, dict[bytes, dict[bytes, AnswerCounts]]] = {}
        self._credits: dict[bytes, int] = {}
        self._cached: dict[str, Hearsay] = {}
        self._find_family = cache(self._trace_family)
        self._read_at = self._indexed_at = float("-inf")

    async def load(self) -> None:
        self._node.logs.add_listener(self._on_log_changed)

    def read(self, capability: str) -> Hearsay:
        """The reports on a capability. A founder orders the ledger, so its word is trusted."""
        node = self._node
        if trio.current_time() >= self._read_at + _CACHE_SECONDS:
            self._renew()
        if (hearsay := self._cached.get(capability)) is None:
            trusted = {*node.genesis.get_member_keys(), *node.own_machines}
            reports = self._by_capability.get(capability, {})
            hearsay = Hearsay(reports, self._credits, trusted, self._find_family)
        return self._cached.setdefault(capability, hearsay)

    def _on_log_changed(self, touched: Touched) -> None:
        if REPORTS_ADDRESS in touched.data:
            self._decoded.pop(touched.author, None)
            self._read_at = self._indexed_at = float("-inf")

    def _renew(self) -> None:
        self._read_at = trio.current_time()
        self._find_family.cache_clear()
        self._cached.clear()
        credits = list_raters(self._node, REPORTS_ADDRESS)
        authors = credits.keys() - {self._node.key.public}
        self._credits = credits
        if authors == self._decoded.keys() and self._read_at < self._indexed_at + _AGEING_SECONDS:
            return
        self._indexed_at = self._read_at
        self._decoded = {key: self._decoded.get(key) or self._decode(key) for key in authors}
        now_ms = read_clock_ms()
        self._by_capability = defaultdict(dict)
        for author, reports in self._decoded.items():
            for report in reports:
                by_seller = self._by_capability[report.capability]
                by_seller.setdefault(report.seller, {})[author] = report.decay(now_ms)

    def _decode(self, author: bytes) -> tuple[Report, ...]:
        published = self._node.logs.directory.get_data(author, *REPORTS_ADDRESS)
        try:
            return decode_reports(published.value).reports if published else ()
        except InvalidBytes:  # invalid reports rate nobody
            return ()

    def _trace_family(self, account: bytes) -> bytes:
        return self._inviters[0].find_guest(account) if self._inviters else account
