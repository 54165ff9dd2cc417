"""Exports notes as a folder of Markdown, or as the file of MCP's reference memory server.

Notes are the entries of a shared memory. A thread is a named group of notes, such as the paragraphs
of one imported file. A note may state the period in which it is valid.
"""

import json
import re
import time
from collections import defaultdict
from collections.abc import Iterable
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import PurePosixPath

from econode.client.notes import IMPORTED_TAG, Note
from econode.memory.paragraphs import parse_paragraph_number

_FILE_NAME_BYTES_MAX = 200
_UNSAFE_IN_NAMES = re.compile(r'[\x00-\x1f\x7f\\:*?"<>|]|^\.')
_PARAGRAPH_START = re.compile(r"(\A|\n[ \t]*\n)(?=[ \t]*\S)")
"""Matches the start of the text, or a blank line, if text follows."""


def _group_threads(notes: Iterable[Note]) -> dict[str, list[Note]]:
    """Group notes by thread: imported paragraphs in file order, then other notes by time."""

    def sort_key(note: Note) -> tuple[int, Decimal | int]:
        number = (
            parse_paragraph_number(note.key) if IMPORTED_TAG in note.tags or note.replaces else None
        )
        return (1, note.written_ms) if number is None else (0, number)

    threads = defaultdict[str, list[Note]](list)
    for note in sorted(notes, key=sort_key):
        threads[note.thread or "notes"].append(note)
    return threads


def _render_text(note: Note) -> str:
    """Return a note's text for export.

    These formats have no fields for times. So if the note's validity has an end, or has not begun,
    each of its paragraphs starts with that period.
    """
    text = note.text if note.text.strip() else json.dumps(note.value, ensure_ascii=False)
    if not (validity := _format_validity(note)):
        return text
    return _PARAGRAPH_START.sub(rf"\1{validity}", text.lstrip("\n"))


def _format_validity(note: Note) -> str:
    """Return a prefix such as "(Valid only until 2026-07-01) " for a note's text. It is empty if
    the note is valid now and has no end."""
    if note.valid_until_ms is None and (note.valid_from_ms or 0) <= 1000 * time.time():
        return ""
    times = {"from": note.valid_from_ms, "until": note.valid_until_ms}
    period = " ".join(
        f"{label} {_format_time(ms)}" for label, ms in times.items() if ms is not None
    )
    return f"(Valid only {period}) "


def _format_time(time_ms: int) -> str:
    text = datetime.fromtimestamp(time_ms // 1000, UTC).astimezone().isoformat(" ", "minutes")
    return text[: len("YYYY-MM-DD HH:MM")].removesuffix(" 00:00")


def render_markdown(notes: Iterable[Note], own: str) -> dict[PurePosixPath, str]:
    """Render one file for each thread.

    No path leaves the folder, and notes by authors other than `own` are quoted.
    """
    files: dict[PurePosixPath, str] = {}
    # Each used path, with the last number added to a duplicate of it.
    used_paths: dict[str, int] = {}
    for thread, thread_notes in _group_threads(notes).items():
        *folders, name = [_make_file_name(part) for part in thread.split("/")]
        folders = [f"{folder}_" if folder.lower().endswith(".md") else folder for folder in folders]
        path = PurePosixPath(*folders, f"{name}.md")
        wanted = str(path).casefold()
        while str(path).casefold() in used_paths:
            used_paths[wanted] += 1
            path = PurePosixPath(*folders, f"{name}-{used_paths[wanted]}.md")
        used_paths[str(path).casefold()] = 1
        files[path] = "\n\n".join(_render_paragraph(note, own) for note in thread_notes) + "\n"
    return files


def _make_file_name(part: str) -> str:
    sanitized = _UNSAFE_IN_NAMES.sub("_", part) or "_"
    return sanitized.encode()[:_FILE_NAME_BYTES_MAX].decode(errors="ignore")


def _render_paragraph(note: Note, own_account: str) -> str:
    lines = [_render_text(note)]
    if IMPORTED_TAG not in note.tags or note.value is not None:
        lines += [f"[[{to}]]" for _, to in note.links if f"[[{to}" not in note.text]
    if note.author != own_account:
        lines = [f"> {line}" for block in lines for line in block.splitlines()]
        lines.append(f"<!-- author: {note.author} -->")
    return "\n".join(lines)


def render_graph(notes: Iterable[Note]) -> str:
    """Render notes as the JSON lines of MCP's reference memory server, which stores a graph. Each
    thread becomes an entity, and each link between notes a relation."""
    threads = _group_threads(notes)
    thread_of = {
        reference: name
        for name, thread_notes in threads.items()
        for note in thread_notes
        for reference in (note.id, note.key)
    }
    entities = []
    relations = dict[tuple[str, str, str], None]()
    for name, thread_notes in threads.items():
        kind = "thread"
        observations = []
        for note in thread_notes:
            attributes = (
                note.value if IMPORTED_TAG in note.tags and isinstance(note.value, dict) else {}
            )
            if isinstance(attributes.get("entityType"), str):
                kind = attributes["entityType"]
            elif "relationType" not in attributes:
                observations.append(_render_text(note))
            for link, to in note.links:
                target = to if to in threads else thread_of.get(to, to)
                relation = f"{_format_validity(note)}{attributes.get('relationType', link)}"
                relations[name, target, relation] = None
        entities.append(
            {"type": "entity", "name": name, "entityType": kind, "observations": observations}
        )
    records = entities + [
        {"type": "relation", "from": name, "to": to, "relationType": kind}
        for name, to, kind in relations
    ]
    return "".join(json.dumps(record, ensure_ascii=False) + "\n" for record in records)
