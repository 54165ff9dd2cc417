"""Collects a call's prints, warnings and log records for the buyer's program.

A call is one run of an Executor's function, in a seller's sandbox or in a local worker process. The
buyer's program replays the collected events, as if the function had run there.
"""

import io
import logging
import os
import sys
import tempfile
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import IO, Any

OUTPUT_BYTES_MAX = 64 << 10
"""The most output that is kept of one call in a sandbox."""
Event = tuple[Any, ...]
"""One piece of output: ("stdout" or "stderr", bytes), ("warning", text, module, class, file, line),
or ("log", text, logger, level, further fields)."""
UNSENT_LOG_FIELDS = frozenset({*dir(logging.makeLogRecord({})), "message", "asctime"}) - {
    "pathname",
    "filename",
    "module",
    "lineno",
    "funcName",
}
"""The fields of a log record that are not sent, because the buyer's program fills them in
itself."""
FIELD_CHARS = 200
_EVENT_OVERHEAD_BYTES = 16
_STREAMS = ("stdout", "stderr")


class _Stream(io.RawIOBase):
    def __init__(self, output: "Output", name: str, descriptor: int) -> None:
        self._output = output
        self.name = name
        self._descriptor = descriptor

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._descriptor

    def write(self, data: Any) -> int:
        output = self._output
        output.collect_captured()
        output.add(self.name, bytes(data))
        # Without a `on_event` callback, also write to the real stream, such as the task's log.
        if output.on_event is None:
            with suppress(OSError):
                os.write(output.original_descriptors.get(self.name, self._descriptor), data)
        return len(data)


class Output(logging.Handler):
    """Turns prints, warnings and log records into events.

    If the callback `on_event` is set, it receives each event at once. Otherwise the events are
    stored in `events`, up to `OUTPUT_BYTES_MAX`.
    """

    def __init__(self) -> None:
        super().__init__()
        self.on_event: Callable[[Event], None] | None = None
        self.wait_until_shown: Callable[[], None] = lambda: None
        """Blocks until the events passed to `on_event` have appeared on the program's terminal."""
        self.events: list[Event] = []
        self.is_muted = True
        self._bytes_left = 0
        self._streams: dict[str, io.TextIOWrapper] = {}
        self._captures: dict[str, tuple[IO[bytes], int]] = {}
        """By stream: the file that captures subprocesses' output, and how much of it was read."""
        self.original_descriptors: dict[str, int] = {}
        """By stream: a duplicate of the original file descriptor, kept while it is captured."""

    def add(self, kind: str, text: Any, *details: Any) -> None:
        if self.is_muted:
            return
        if self.on_event is not None:
            self.on_event((kind, text, *details))
        elif self._bytes_left > 0:
            self.events.append((kind, text[: self._bytes_left], *details))
            self._bytes_left -= len(text) + _EVENT_OVERHEAD_BYTES
            if self._bytes_left <= 0:
                self.events.append(("stderr", b"\n[further output of this call is left out]\n"))

    def emit(self, record: logging.LogRecord) -> None:
        try:
            sent = (
                (key, value) for key, value in vars(record).items() if key not in UNSENT_LOG_FIELDS
            )
            fields = {
                key: value if type(value) in (int, float) else str(value)[:FIELD_CHARS]
                for key, value in sent
            }
            self.add("log", self.format(record), record.name, record.levelno, fields)
        except Exception:  # as in every handler, a bad format does not end the program
            self.handleError(record)

    @contextmanager
    def collect(self) -> Iterator[None]:
        """Collect one call's output during the block.

        Nothing is kept until `unmute`, since the buyer has already seen what its modules print on
        import.
        """
        self.events = []
        self._bytes_left = OUTPUT_BYTES_MAX
        self.replace_streams()
        try:
            yield
        finally:
            self._end_captures()

    def replace_streams(self) -> None:
        """Make `sys.stdout` and `sys.stderr` write here, also if a call has replaced them."""
        for descriptor, name in enumerate(_STREAMS, 1):
            if not _is_open(self._streams.get(name)):
                buffer = io.BufferedWriter(_Stream(self, name, descriptor))
                stream = io.TextIOWrapper(buffer, "utf-8", "backslashreplace", line_buffering=True)
                self._streams[name] = stream
            if getattr(getattr(sys, name), "buffer", None) is not self._streams[name].buffer:
                setattr(sys, name, self._streams[name])

    def capture_subprocesses(self) -> None:
        """Until the call ends, collect what subprocesses write to standard output and error."""
        for descriptor, name in enumerate(_STREAMS, 1):
            if name not in self._captures and not self.is_muted:
                file = tempfile.TemporaryFile("a+b")  # noqa: SIM115 (closed by `_end_captures`)
                self.original_descriptors[name] = os.dup(descriptor)
                self._captures[name] = file, 0
                os.dup2(file.fileno(), descriptor)

    def collect_captured(self) -> None:
        for name, (file, offset) in list(self._captures.items()):
            if data := os.pread(file.fileno(), OUTPUT_BYTES_MAX, offset):
                self._captures[name] = file, offset + len(data)
                self.add(name, data)

    def _end_captures(self) -> None:
        for descriptor, name in enumerate(_STREAMS, 1):
            if name in self._captures:
                os.dup2(self.original_descriptors[name], descriptor)
                os.close(self.original_descriptors.pop(name))
                file, _ = self._captures.pop(name)
                file.close()

    def capture_logs(self, log_levels: dict[str, int], *, keeps_handlers: bool = False) -> None:
        """Give the loggers named in `log_levels` their levels, and collect their records here
        instead of in their own handlers. With `keeps_handlers`, only set the levels."""
        if log_levels and not keeps_handlers:
            logging.root.handlers = [self]
        for name, level in log_levels.items():
            if (logger := logging.getLogger(name)).level != level:
                logger.setLevel(level)
            # Remove handlers that the buyer's modules added on import. The buyer's program has
            # those handlers too, and runs them when it replays the records.
            if logger is not logging.root and not keeps_handlers:
                logger.handlers = []
                logger.propagate = True

    @contextmanager
    def unmute(self) -> Iterator[None]:
        """Collect prints and warnings. The filters of warnings are restored afterwards."""
        self.flush_streams()
        self.is_muted = False
        try:
            with warnings.catch_warnings():
                warnings.showwarning = self.show_warning
                yield
        finally:
            self.flush_streams()
            self.collect_captured()
            self.is_muted = True

    def flush_streams(self) -> None:
        for stream in (sys.stdout, sys.stderr, *self._streams.values()):
            with suppress(ValueError, AttributeError):  # the function has closed or replaced it
                stream.flush()

    def show_warning(self, *args: Any, **_: Any) -> None:
        text, kind, file, line = args[:4]
        self.add("warning", str(text), kind.__module__, kind.__qualname__, file, line)


def _is_open(stream: io.TextIOWrapper | None) -> bool:
    return stream is not None and stream.buffer is not None and not stream.closed


OUTPUT = Output()
