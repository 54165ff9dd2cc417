"""Collects a call's prints, warnings and log records for the buyer's program."""

import io
import logging
import os
import sys
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

OUTPUT_BYTES_MAX = 64 << 10
"""Of one call in a sandbox."""
Event = tuple[Any, ...]
"""("stdout" or "stderr", bytes), ("warning", text, module, class, file, line), or ("log", text,
logger, level, further fields)."""
OWN_FIELDS = frozenset({*dir(logging.makeLogRecord({})), "message", "asctime"}) - {
    *("pathname", "filename", "module", "lineno", "funcName")
}
"""The program fills in these fields of a log record itself."""
FIELD_CHARS = 200
_EVENT_BYTES = 16


class _Stream(io.RawIOBase):
    def __init__(self, output: "Output", name: str, descriptor: int) -> None:
        self._output, self.name, self._descriptor = output, name, descriptor

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._descriptor

    def write(self, data: Any) -> int:
        output = self._output
        output.add(self.name, bytes(data))
        if output.listen is None:  # for the task's log, or after the last call
            with suppress(OSError):
                os.write(self._descriptor, data)
        return len(data)


class Output(logging.Handler):
    """`listen` gets each event at once. Without it, `events` keeps the first ones."""

    def __init__(self) -> None:
        super().__init__()
        self.listen: Callable[[Event], None] | None = None
        self.events: list[Event] = []
        self.is_muted, self._left = True, 0
        self._streams: dict[str, io.TextIOWrapper] = {}

    def add(self, kind: str, text: Any, *more: Any) -> None:
        if self.is_muted:
            return
        if self.listen is not None:
            self.listen((kind, text, *more))
        elif self._left > 0:
            self.events.append((kind, text[: self._left], *more))
            self._left -= len(text) + _EVENT_BYTES
            if self._left <= 0:
                self.events.append(("stderr", b"\n[further output of this call is left out]\n"))

    def emit(self, record: logging.LogRecord) -> None:
        try:
            kept = ((key, x) for key, x in vars(record).items() if key not in OWN_FIELDS)
            fields = {
                key: x if type(x) in (int, float) else str(x)[:FIELD_CHARS] for key, x in kept
            }
            self.add("log", self.format(record), record.name, record.levelno, fields)
        except Exception:  # as in every handler, a bad format does not end the program
            self.handleError(record)

    @contextmanager
    def collect(self, listen: Callable[[Event], None] | None) -> Iterator[None]:
        """Muted until `unmute`: the buyer has seen what its modules print at their import."""
        self.listen, self.events, self._left = listen, [], OUTPUT_BYTES_MAX
        for descriptor, name in enumerate(("stdout", "stderr"), 1):
            if not _is_open(self._streams.get(name)):
                buffer = io.BufferedWriter(_Stream(self, name, descriptor))
                stream = io.TextIOWrapper(buffer, "utf-8", "backslashreplace", line_buffering=True)
                self._streams[name] = stream
            if getattr(getattr(sys, name), "buffer", None) is not self._streams[name].buffer:
                setattr(sys, name, self._streams[name])
        try:
            yield
        finally:
            self.listen = None

    @contextmanager
    def unmute(self, log_levels: dict[str, int]) -> Iterator[None]:
        if log_levels:
            logging.root.handlers = [self]
        for name, level in log_levels.items():
            if (logger := logging.getLogger(name)).level != level:
                logger.setLevel(level)
            if logger is not logging.root:  # the program has the handlers that its modules add
                logger.handlers, logger.propagate = [], True
        self._flush()
        self.is_muted = False
        try:
            with warnings.catch_warnings():
                warnings.showwarning = self._show_warning
                yield
        finally:
            self._flush()
            self.is_muted = True

    def _flush(self) -> None:
        for stream in (sys.stdout, sys.stderr, *self._streams.values()):
            with suppress(ValueError, AttributeError):  # the function has closed or replaced it
                stream.flush()

    def _show_warning(self, *shown: Any, **_: Any) -> None:
        text, kind, file, line = shown[:4]
        self.add("warning", str(text), kind.__module__, kind.__qualname__, file, line)


def _is_open(stream: io.TextIOWrapper | None) -> bool:
    return stream is not None and stream.buffer is not None and not stream.closed


OUTPUT = Output()
