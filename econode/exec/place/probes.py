"""Asks sellers whether a command could run there.

Most commands need the same probes as the project's last one. Those are therefore repeated while the
bids are under way. The seller learns nothing new from them, and its responses are fresh.
"""

from collections import defaultdict
from contextlib import closing

import msgspec

from econode.exec.folders.history import ProjectHistory, locate_history
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.formats import messages
from econode.exec.formats.messages import Done, Probe
from econode.exec.link import NodeLink, SellerLink, Sent

PROBES_TOPIC = "probes"
"""Has for each value of `--on` the last seller, and the requests that probed it."""
_PROBES_PER_CHECK = 2
_TIMEOUT_SECONDS = 15.0


class Probes:
    """The probes of one job. Methods raise Problem."""

    def __init__(self, link: NodeLink, typed_seller: str | None) -> None:
        self._link = link
        self._key = (typed_seller or "").encode()
        self._early: dict[tuple[str, bytes], Sent] = {}
        self._asked = defaultdict[str, list[bytes]](list)

    def repeat_last(self, consent: FolderConsent) -> None:
        for root in consent.list_roots():
            if locate_history(root).exists():
                with closing(ProjectHistory(root, consent.token)) as history:
                    self._repeat(history)

    def _repeat(self, history: ProjectHistory) -> None:
        if (stored := history.get(history.own(PROBES_TOPIC), self._key)) is None:
            return
        peer, requests = msgspec.msgpack.decode(stored, type=tuple[str, list[bytes]])
        for request in requests:
            self._early[peer, request] = self._link.send(peer, request)

    def ask(self, seller: SellerLink, probe: Probe) -> Done:
        request = messages.encode(probe)
        self._asked[seller.peer] = [*self._asked[seller.peer], request][-_PROBES_PER_CHECK:]
        sent = self._early.pop((seller.peer, request), None)
        sent = sent or self._link.send(seller.peer, request)
        return seller.with_timeout(_TIMEOUT_SECONDS).receive(sent, Done)

    def remember(self, history: ProjectHistory, peer: str) -> None:
        """Store a seller's probes, once the user has agreed that it gets the project."""
        self._early.clear()  # they would be stale when the command looks for a better seller
        probes = msgspec.msgpack.encode((peer, self._asked[peer]))
        history.put(history.own(PROBES_TOPIC), {self._key: probes})
