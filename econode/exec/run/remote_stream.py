"""The buyer's end of a run's stream (`econode.exec.formats.streams`). It outlasts outages."""

import secrets
import threading
from collections import deque
from collections.abc import Iterator
from itertools import count
from queue import SimpleQueue
from typing import TypeVar

from econode.exec.formats import messages
from econode.exec.formats.messages import Done
from econode.exec.formats.streams import WINDOW, Close, Open, Read, Segment, Size, Write
from econode.exec.link import SellerLink, Sent
from econode.functions.termination import start_thread
from econode.problem import Problem

_T = TypeVar("_T", Done, Segment)
_IDLE_WINDOW = 2


class RemoteStream:
    """One thread may read while others write. Methods raise Problem."""

    def __init__(self, seller: SellerLink, request: Open) -> None:
        self._seller = seller
        self._address = request.run, request.stream
        self._is_interactive = request.port is None
        self._confirm(self._send(request), Done)
        self._write_numbers = count()
        self._write_lock = threading.Lock()
        self._window = threading.Semaphore(WINDOW)
        self._unconfirmed = SimpleQueue[Sent | None]()
        self._write_problem: Problem | None = None
        start_thread(self._confirm_writes)

    def _send(self, request: messages.Request) -> Sent:
        return self._seller.link.send(self._seller.peer, messages.encode(request, level=1))

    def _confirm(self, sent: Sent, response_type: type[_T]) -> _T:
        while not (response := self._seller.receive(sent, response_type)).is_taken:
            sent = self._seller.link.send(self._seller.peer, sent[0].data)
        return response

    def read(self) -> Iterator[Segment]:
        """Yield the output, up to its last segment."""
        numbers = count()
        under_way = deque[Sent]()
        window = WINDOW if self._is_interactive else _IDLE_WINDOW
        while True:
            while len(under_way) < window:
                request = Read(*self._address, next(numbers), self._is_interactive)
                under_way.append(self._send(request))
            segment = self._confirm(under_way.popleft(), Segment)
            yield segment
            if segment.is_last:
                return
            window = WINDOW if segment.data else _IDLE_WINDOW

    def write(self, data: bytes, is_last: bool = False, size: Size | None = None) -> None:
        """Send a segment. This waits while a whole window is unconfirmed."""
        with self._write_lock:
            self._window.acquire()
            if self._write_problem is not None:
                self._window.release()
                raise self._write_problem
            number = next(self._write_numbers)
            request = Write(*self._address, number, data, is_last, size, self._is_interactive)
            self._unconfirmed.put(self._send(request))

    def flush(self) -> None:
        """Wait until all segments have arrived, or never will."""
        with self._write_lock:
            for _ in range(WINDOW):
                self._window.acquire()
            self._window.release(WINDOW)

    def _confirm_writes(self) -> None:
        while (sent := self._unconfirmed.get()) is not None:
            try:
                if self._write_problem is None:
                    self._confirm(sent, Done)
            except Problem as problem:
                self._write_problem = problem
            self._window.release()

    def close(self) -> Sent:
        self._write_problem = self._seller.make_problem("the stream is closed")
        self._unconfirmed.put(None)
        return self._send(Close(*self._address))


def make_stream_number() -> int:
    return 1 + secrets.randbits(60)
