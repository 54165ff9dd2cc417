"""Finds the log lines that mention one id, in the log files of several nodes."""

import json
from collections.abc import Iterable, Sequence
from pathlib import Path

import msgspec

from node.home.folder import Home
from node.logger.lines import escape

LINES_MAX = 10_000
LINE_CHARS_MAX = 32_000
"""Longer lines are skipped, since Econode writes none."""


class LogLine(msgspec.Struct, frozen=True, kw_only=True):
    """One parsed log line. `ts` is the time by the clock of the node that wrote it."""

    ts: str
    node: str
    level: str
    event: str
    text: str


def find_lines(homes: Sequence[tuple[str, Home]], id_: str) -> list[LogLine]:
    """The newest LINES_MAX lines that contain the full id `id_`, sorted by time.

    `homes` are the nodes' data directories, each with a name. Logs may be text or JSON.
    """
    matches = [
        line
        for name, home in homes
        for raw in _read(home)
        if id_ in raw and (line := _parse(name, raw)) is not None
    ]
    matches.sort(key=lambda line: line.ts)
    return matches[-LINES_MAX:]


def _read(home: Home) -> Iterable[str]:
    rotated = home.log_path.with_name(f"{home.log_path.name}.1")
    for path in (rotated, home.log_path):
        if path.is_file():
            yield from _read_lines(path)


def _read_lines(path: Path) -> Iterable[str]:
    with path.open(encoding="utf-8", errors="replace") as lines:
        yield from (line.rstrip("\n") for line in lines if len(line) <= LINE_CHARS_MAX)


def _parse(name: str, raw: str) -> LogLine | None:
    """Parse a text or JSON log line; None if it is neither, as from another version or program."""
    if not raw.startswith("{"):
        parts = escape(raw).split(" ", 3)
        if len(parts) < 4:
            return None
        ts, level, event, text = parts
        return LogLine(ts=ts, node=name, level=level.lower(), event=event, text=text)
    try:
        fields = json.loads(raw)
    except ValueError:
        return None
    if not isinstance(fields, dict):
        return None
    ts, level, event = [escape(str(fields.pop(key, ""))) for key in ("ts", "level", "event")]
    fields.pop("node", None)
    text = " ".join(f"{key}={value}" for key, value in fields.items() if value != "")
    return LogLine(ts=ts, node=name, level=level, event=event, text=escape(text))
