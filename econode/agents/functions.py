"""Turns a seller's function into one from bytes to bytes, be it plain, async or a generator."""

import threading
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterator
from contextlib import closing
from inspect import isasyncgenfunction, iscoroutinefunction
from typing import TYPE_CHECKING, Any

from econode.agents.calling import BAD_INPUT, RunFailed
from econode.agents.contract import read_contract, unwrap
from econode.agents.runs import get_control

if TYPE_CHECKING:
    from econode.agents.loops import Loop

BATCH_DELAY_S = 0.005
"""The longest time that a piece of a streamed result is held back, to be sent together with the
pieces that follow it."""


class TaskFunction:
    """A function that runs tasks. Raises TypeError if one of its types cannot travel.

    A call raises RunFailed for an input or a result of the wrong type, and passes the function's
    own exceptions on. Async code runs on `loop`, or else on the loop that the process shares.
    """

    def __init__(self, function: Callable[..., Any], loop: "Loop | None" = None) -> None:
        self.contract = read_contract(function)
        plain = unwrap(function)
        self.is_async = iscoroutinefunction(plain) or isasyncgenfunction(plain)
        self._function = function
        self._loop = loop

    def __call__(self, data: bytes) -> bytes:
        try:
            call = self.contract.bind(self._function, data)
        except ValueError as error:
            if self.contract.input is None:
                detail = "the input is not UTF-8 text"
                raise RunFailed("crashed", detail, rejection="UnicodeDecodeError") from None
            raise RunFailed("crashed", f"{BAD_INPUT}: {error}", rejection=BAD_INPUT) from None
        output = call()
        if type(output) is bytes and self.contract.result is None:
            return output
        while isinstance(output, Awaitable | AsyncGenerator):
            output = self._run_async(output)
        if isinstance(output, Generator):
            with closing(output):
                return self._stream(output)
        if self.contract.is_stream and self.contract.result is not None:
            return self._stream(iter(output))
        try:
            return self.contract.encode(output)
        except (TypeError, ValueError) as error:
            raise _explain_result(error) from None

    def _run_async(self, output: Awaitable[Any] | AsyncGenerator[Any, None]) -> Any:
        from econode.agents import loops  # asyncio is slow to import

        self._loop = self._loop or loops.find_shared_loop(unwrap(self._function))
        if isinstance(output, Awaitable):
            return loops.await_on(self._loop, output)
        return loops.iterate_on(self._loop, output)

    def _stream(self, output: Iterator[Any]) -> bytes:
        pieces = _PieceBatcher(get_control().emit)
        try:
            for number, piece in enumerate(output):
                try:
                    data = self.contract.encode_piece(piece, number)
                except (TypeError, ValueError) as error:
                    raise _explain_result(error) from None
                pieces.add(data)
            pieces.add(self.contract.encode_end(is_empty=not pieces.result))
        finally:
            pieces.flush()
        return bytes(pieces.result)


def _explain_result(error: Exception) -> RunFailed:
    """The function has broken its own contract, so the input is not to blame."""
    return RunFailed("crashed", f"the function returned a wrong result: {error}")


class _PieceBatcher:
    """Forwards the pieces that a function yields.

    Pieces that follow one another closely are joined, since each message costs the nodes far more
    than it costs the function.
    """

    def __init__(self, emit: Callable[[bytes], object]) -> None:
        self.result = bytearray()
        self._emit = emit
        self._sent_bytes = 0
        self._last_sent_at_s = float("-inf")
        self._lock = threading.RLock()
        self._timer: threading.Timer | None = None

    def add(self, piece: bytes) -> None:
        with self._lock:
            self.result += piece
            if time.monotonic() - self._last_sent_at_s > BATCH_DELAY_S:
                self.flush()
            elif self._timer is None:
                self._timer = threading.Timer(BATCH_DELAY_S, self.flush)
                try:
                    self._timer.start()
                except RuntimeError:  # no thread may be started, so send at once
                    self.flush()

    def flush(self) -> None:
        """Send the pieces that were held back."""
        with self._lock:
            if self._timer is not None:
                self._timer.cancel()
            rest = bytes(self.result[self._sent_bytes :])
            self._timer = None
            if rest:
                self._sent_bytes = len(self.result)
                self._emit(rest)
                self._last_sent_at_s = time.monotonic()
