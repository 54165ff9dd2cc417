"""Writes log lines to standard error, and to a rotating file that `econode debug dump` includes."""

import contextlib
import io
import itertools
import logging
import logging.handlers
import math
import os
import stat
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TextIO

from node.home.config import LogConfig
from node.home.folder import Home
from node.logger.filter import ForeignRecords, OwnRecords
from node.logger.lines import about, make_formatter
from node.logger.terminal import Terminal
from node.machine.files import PRIVATE_MODE

logger = logging.getLogger("econode")

LOG_BYTES_MAX = 4 << 20
HELD_LINES_MAX = 64  # buffered lines that force a write
LOG_FILES_KEPT = 1
"""The number of rotated log files kept besides the current one."""


class _LogHandler(logging.handlers.RotatingFileHandler):
    """Formats each record once, and writes it to the node's log file and to standard error."""

    def __init__(self, path: Path, stderr: TextIO | None, terminal: Terminal | None = None) -> None:
        super().__init__(path, maxBytes=LOG_BYTES_MAX, backupCount=LOG_FILES_KEPT, delay=True)
        self._stderr = stderr
        self._terminal = terminal
        self._bytes_left = 0.0
        """The bytes that still fit in the file before it is rotated."""
        self.is_buffering = self._is_failing = False
        self._buffered: list[logging.LogRecord] = []

    def _open(self) -> io.TextIOWrapper:
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC | os.O_NOFOLLOW
        descriptor = os.open(self.baseFilename, flags, PRIVATE_MODE)
        status = os.fstat(descriptor)
        self._bytes_left = (
            self.maxBytes - status.st_size if stat.S_ISREG(status.st_mode) else math.inf
        )
        return io.TextIOWrapper(open(descriptor, "ab"), encoding="utf-8", errors="replace")

    def emit(self, record: logging.LogRecord) -> None:
        self._buffered.append(record)
        if not self.is_buffering or len(self._buffered) >= HELD_LINES_MAX:
            self.write_buffered()

    def write_buffered(self) -> None:
        """Write the buffered records. If one destination fails, the other still gets the lines."""
        records = self._buffered
        self._buffered = []
        formatted = list(map(self._make_line, records))
        stderr_text = file_text = "".join(formatted)
        if self._terminal is not None and not self._is_failing:
            printable = itertools.compress(records, formatted)  # those that could be formatted
            stderr_text = "".join(map(self._terminal.format_line, printable))
        for write, text in ((self._write_file, file_text), (self._write_stderr, stderr_text)):
            try:
                if text:
                    write(text)
            except (OSError, ValueError) as error:  # a logging failure must not stop the node
                if write == self._write_file:
                    self._report_failure(error)

    def _report_failure(self, error: Exception) -> None:
        """Report on standard error that the file cannot be written, once until it works again."""
        stream = self.stream
        self.stream = None
        with contextlib.suppress(OSError, ValueError):
            if stream is not None:
                stream.close()
        was_failing = self._is_failing
        self._is_failing = True
        if not was_failing:
            reason = getattr(error, "strerror", None) or error
            text = "%s cannot be written: %s; lines go to standard error alone until it can"
            record = logger.makeRecord(
                logger.name,
                logging.ERROR,
                __file__,
                0,
                text,
                (self.baseFilename, reason),
                None,
                extra=about("log_not_written"),
            )
            with contextlib.suppress(OSError, ValueError):
                self._write_stderr(self._make_line(record))

    def _make_line(self, record: logging.LogRecord) -> str:
        try:
            return self.format(record) + self.terminator
        except Exception:  # one bad record must not lose the others
            self.handleError(record)
            return ""

    def _write_file(self, line: str) -> None:
        if self.stream is None:
            self.stream = self._open()
        size = len(line.encode(errors="replace"))
        if size > self._bytes_left:
            self.doRollover()
            self.stream = self._open()
        self._bytes_left -= size
        self.stream.write(line)
        self.stream.flush()
        self._is_failing = False

    def reopen(self) -> None:
        """Close the file, so that the next line opens the log's path afresh."""
        self.acquire()
        try:
            stream = self.stream
            self.stream = None
            if stream is not None:
                with contextlib.suppress(OSError):  # writing the next line reports the error
                    stream.close()
        finally:
            self.release()

    def _write_stderr(self, line: str) -> None:
        if self._stderr is not None:
            self._stderr.write(line)
            self._stderr.flush()


def reopen_log() -> None:
    """Reopen the node's log file, after a tool such as logrotate has moved it."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler, _LogHandler):
            handler.reopen()


@contextlib.contextmanager
def write_together() -> Iterator[None]:
    """Buffer the lines logged in the block, and write them together. The block must not wait."""
    logs = [handler for handler in logging.root.handlers if isinstance(handler, _LogHandler)]
    for log in logs:
        log.is_buffering = True
    try:
        yield
    finally:
        for log in logs:
            with log.lock or contextlib.nullcontext():
                log.is_buffering = False
                log.write_buffered()


@contextlib.contextmanager
def keep_log(home: Home, log: LogConfig, *, is_calm: bool = False) -> Iterator[None]:
    """Send log records to standard error and to the node's size-limited log file during the block.

    If standard error is redirected to that file, each line is written only once. With `is_calm`,
    standard error gets only the lines that concern the node's owner.
    """
    stderr = None if _is_standard_error(home.log_path) else sys.stderr
    handler = _LogHandler(home.log_path, stderr, Terminal(home.log_path) if is_calm else None)
    handler.setFormatter(make_formatter(log.format, home.load_peer_id()))
    handler.addFilter(ForeignRecords())
    handler.addFilter(OwnRecords(log.lines_per_minute_max))
    root = logging.getLogger()
    level = logging.getLevelNamesMapping()[log.level.upper()]
    root.setLevel(max(level, logging.INFO))  # leave out libraries' debug lines
    logging.getLogger("econode").setLevel(level)
    logging.getLogger("httpx").setLevel(logging.WARNING)  # it logs every request at INFO
    root.addHandler(handler)
    try:
        yield
    finally:
        root.removeHandler(handler)
        handler.close()


def _is_standard_error(path: Path) -> bool:
    """Whether this process's standard error is redirected to the file `path`."""
    try:
        return os.path.samestat(os.fstat(sys.stderr.fileno()), path.stat())
    except OSError:
        return False  # no such file yet, or no descriptor behind standard error
