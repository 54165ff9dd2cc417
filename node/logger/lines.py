"""Formats log records as lines that programs can parse: JSON objects, or equivalent text.

Each of the node's own lines has an event (a stable name) and fields. The ids of tasks, auctions and
operations are written in full, so that searching the logs of several nodes for one id shows its
whole history. Untrusted text is escaped and truncated, so it cannot break a line.
"""

import json
import logging
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any, Literal

from econode.text.json_text import can_be_seen
from node.text.redact import hide_secrets

Format = Literal["text", "json"]

FIELDS = "econode_fields"
EVENT = "econode_event"
"""The attributes of a log record that hold the arguments of `about`."""
TEXT_CHARS_MAX = 2_000
"""The longest message, and the longest text in a field."""
TRACEBACK_CHARS_MAX = 16_000
IDS_MAX = 16
"""The most ids shown in one list; the rest are only counted."""


def about(event: str, **fields: Any) -> dict[str, Any]:
    """Build the `extra` argument of a log call from an event's name and its fields.

    Bytes are taken for digests and written as hex, so pass keys as PeerIds. A field that is None is
    left out. Never pass a secret or a payload.
    """
    return {EVENT: event, FIELDS: fields}


def read_event(record: logging.LogRecord) -> str:
    """A record's event name; for a library's record, the name of its logger."""
    event: str = record.__dict__.get(EVENT) or record.name
    return event


class _Lines(logging.Formatter):
    def _format_traceback(self, record: logging.LogRecord) -> str:
        assert record.exc_info
        return hide_secrets(self.formatException(record.exc_info)[-TRACEBACK_CHARS_MAX:])


class JsonLines(_Lines):
    """Formats a record as one JSON object in ASCII: ts (UTC), level, event, node, fields,
    message.
    """

    def __init__(self, node: str) -> None:
        super().__init__()
        self._node = node

    def format(self, record: logging.LogRecord) -> str:
        line: dict[str, Any] = {
            "ts": format_time(record.created),
            "level": record.levelname.lower(),
            "event": read_event(record),
            "node": self._node,
        }
        for name, value in record.__dict__.get(FIELDS, {}).items():
            if value is not None:
                line.setdefault(name, _to_json_value(value))
        line["message"] = read_message(record)
        if record.exc_info:
            line["traceback"] = self._format_traceback(record)
        return json.dumps(line).replace("\x7f", "\\u007f")


class TextLines(_Lines):
    """Formats a record for people: time (UTC), level, event, message, and fields as name=value."""

    def format(self, record: logging.LogRecord) -> str:
        parts = [format_time(record.created), record.levelname, read_event(record)]
        message = "" if record.msg == "" else escape(read_message(record))
        if message:
            parts.append(message)
        for name, value in record.__dict__.get(FIELDS, {}).items():
            if type(value) is int:
                parts.append(f"{name}={value}")
            elif type(value) is bytes and value:
                parts.append(f"{name}={value.hex()}")
            elif value is not None:
                parts.append(f"{name}={_render(_to_json_value(value))}")
        line = " ".join(parts)
        if record.exc_info:
            line += "".join(
                f"\n{escape(row)}" for row in self._format_traceback(record).split("\n")
            )
        return line


def make_formatter(format_: Format, node: str) -> logging.Formatter:
    return JsonLines(node) if format_ == "json" else TextLines()


def format_time(seconds: float) -> str:
    """UTC to the millisecond, as RFC 3339 writes it."""
    whole, micros = divmod(round(seconds * 1_000_000), 1_000_000)
    return f"{_format_second(whole)}.{micros // 1000:03d}Z"


@lru_cache(maxsize=4)
def _format_second(seconds: int) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat().removesuffix("+00:00")


def read_message(record: logging.LogRecord) -> str:
    return hide_secrets(record.getMessage()[:TEXT_CHARS_MAX])


def escape(text: str) -> str:
    """Escape unprintable characters, including line ends and changes of text direction."""
    if can_be_seen(text):
        return text
    return "".join(
        char if can_be_seen(char) else char.encode("unicode_escape", "backslashreplace").decode()
        for char in text
    )


def _to_json_value(value: Any) -> Any:
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, (list, tuple)):
        items = [_to_json_value(item) for item in value[:IDS_MAX]]
        if len(value) > IDS_MAX:
            return [*items, f"and {len(value) - IDS_MAX} more"]
        return items
    if value is None or isinstance(value, (int, float)):
        return value
    text = str(value)[:TEXT_CHARS_MAX]
    return text if text.isalnum() else hide_secrets(text)


def _render(value: Any) -> str:
    if isinstance(value, list):
        return ",".join(map(_render, value))
    text = str(value)
    if text.isascii() and text.isalnum():  # the usual case: ids, names, numbers
        return text
    text = escape(text)
    if not text or " " in text or '"' in text:
        return json.dumps(text, ensure_ascii=False)
    return text
