"""Tells whom a running Executor trusts. The owner can take trust back at any time."""

import threading
import time
from collections.abc import Callable, Collection, Iterable, Iterator

from econode.errors import Error
from econode.functions.dispatcher import Dispatcher
from econode.functions.scheduling.events import TrustEnded

FRESH_SECONDS = 0.05
"""One response of the node serves the results of this time, which may be thousands."""


class TrustedSellers(Collection[str]):
    """The PeerIds that the program has `named`, and those `listed` by the node at the start.

    `in` calls `fetch_listed` to see whether the node still lists a seller, so it may block. The
    set only shrinks, since the functions were prepared for the trust at the start.
    """

    def __init__(
        self,
        named: Iterable[str],
        listed: Iterable[str],
        fetch_listed: Callable[[], Iterable[str]],
        dispatcher: Dispatcher,
    ) -> None:
        self._named = frozenset(named)
        self._listed = frozenset(listed) - self._named
        self._fetch_listed = fetch_listed
        self._dispatcher = dispatcher
        self._lock = threading.Lock()
        self._fresh_until_s = 0.0

    def __contains__(self, peer: object) -> bool:
        if peer in self._listed:
            self._refresh()
        return peer in self._listed or peer in self._named

    def __iter__(self) -> Iterator[str]:
        return iter(self._named | self._listed)

    def __len__(self) -> int:
        return len(self._named) + len(self._listed)

    def _refresh(self) -> None:
        with self._lock:
            now_s = time.monotonic()
            if now_s < self._fresh_until_s:
                return
            cause = ""
            try:
                ended = self._listed.difference(self._fetch_listed())
            except Error as error:
                ended = self._listed
                cause = f", since your node cannot confirm that ({error.detail})"
            self._listed -= ended
            self._fresh_until_s = now_s + FRESH_SECONDS
        for peer in ended:
            self._dispatcher.warn(f"worker {peer} is no longer trusted{cause}")
            self._dispatcher.tell(TrustEnded(peer))
