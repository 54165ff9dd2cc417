"""Keeps an Executor's direct packs alive across restarts of its node.

A pack for a seller that keeps runs has an id. If the line (the WebSocket to the node) breaks, the
pack is sent again on the next one, and the node resumes its run.
"""

import threading
from dataclasses import dataclass
from functools import partial

from econode.errors import Error, NotRunning
from econode.functions.remote.line import OnEnding, PackEnding, PackLine

_CANCELLED = PackEnding(Error("cancelled", "the pack was cancelled"))


@dataclass(slots=True, eq=False)
class PackRequest:
    """A pack as it is sent. `terms` are those of a durable run, or empty."""

    seller: str
    least_ms: int
    """The shortest allowance of run time with which the pack may start."""
    terms: bytes
    data: bytes
    on_ending: OnEnding
    line: PackLine | None = None
    number: int = 0
    has_ended: bool = False
    is_cancelled: bool = False


class PackRequests:
    """Calls each request's `on_ending` exactly once. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._line: PackLine | None = None
        self._unsent: list[PackRequest] = []
        self._is_closed = False

    @property
    def is_connected(self) -> bool:
        return self._line is not None and self._line.is_open and not self._is_closed

    @property
    def needs_line(self) -> bool:
        return bool(self._unsent)

    def connect(self, line: PackLine) -> None:
        with self._lock:
            self._line = line
            unsent = self._unsent
            self._unsent = []
        for request in unsent:
            self.send(request)

    def send(self, request: PackRequest) -> None:
        with self._lock:
            if self._try_send(request):
                return
            if request.terms and not self._is_closed:
                self._unsent.append(request)
                if not request.is_cancelled:
                    return
        self._end(request, _CANCELLED)

    def _try_send(self, request: PackRequest) -> bool:
        request.line = None
        if (line := self._line) is None or self._is_closed:
            return False
        data = b"" if request.is_cancelled else request.data
        on_ending = partial(self._on_ending, request)
        number = line.send(request.seller, request.least_ms, request.terms, data, on_ending)
        if number is None:
            return False
        request.line = line
        request.number = number
        if request.is_cancelled:
            line.cancel(number)
        return True

    def cancel(self, request: PackRequest) -> None:
        """Cancel a request. Without a line it ends at once, and the node learns of it later."""
        with self._lock:
            if request.is_cancelled:
                return
            request.is_cancelled = True
            if request.line is not None:
                if not self._is_closed:
                    request.line.cancel(request.number)
                return
        self._end(request, _CANCELLED)

    def give_up_unsent(self) -> None:
        for request in list(self._unsent):
            self.cancel(request)

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            if self._line is not None:
                self._line.close()
        self.give_up_unsent()

    def _on_ending(self, request: PackRequest, ending: PackEnding) -> None:
        if isinstance(ending.output, NotRunning) and request.terms:
            self.send(request)
        else:
            self._end(request, ending)

    def _end(self, request: PackRequest, ending: PackEnding) -> None:
        with self._lock:
            had_ended = request.has_ended
            request.has_ended = True
        if not had_ended:
            request.on_ending(ending)
