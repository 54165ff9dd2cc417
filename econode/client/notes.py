"""The notes of a shared memory, as programs write and read them.

A note is a signed text with optional fields, held by every member of a space (one shared memory).
It is live until a later note replaces it. A note may cite a task, a paid run on the network. It
then carries the task's proof: signatures that show which result the task had, so that readers can
verify where the text came from.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, fields
from datetime import UTC, date, datetime, timedelta
from typing import Any, TypedDict

from econode.outcomes import Result

Moment = datetime | date | timedelta | str | int
"""A time: a `datetime`, a `date`, ISO 8601, a `timedelta` from now, or milliseconds since 1970."""
IMPORTED_TAG = "imported"
"""Marks the notes that an import has written."""
_URL_QUESTION_BYTES_MAX = 1_000
_PLAUSIBLE_MS_MIN = 10**10
"""A numeric time below this is refused, since it was surely meant as seconds: as milliseconds it
would be before May 1970."""


class NoteFields(TypedDict, total=False):
    """The optional parts of a note.

    Attributes:
        value: Any JSON value. It is stored, not searched.
        key: A name under which one note is live. The note replaces those that are under it now.
        thread: Notes of one thread are each other's context in searches, in the order written.
        speaker: Who said it. A question that names the speaker prefers the note.
        tags: Words to filter by.
        valid_from: When the statement became true, or was made.
        valid_until: When the statement stopped being true.
        expires: When every member erases the note. It must be in the future.
        links: Ids of notes, keys or threads; or pairs of a link's kind and one of these.
        replaces: The ids of the notes that this one corrects. Their key is the default `key`.
        source: A task's `Result`, whose proof is attached; or free text, such as a URL.
        task: The id of a task whose proof is attached.
        agent: The name of the program that writes the note. It becomes the tag `agent:NAME`.
    """

    value: Any
    key: str | None
    thread: str | None
    speaker: str | None
    tags: Iterable[str]
    valid_from: Moment | None
    valid_until: Moment | None
    expires: Moment | None
    links: Iterable[str | tuple[str, str]]
    replaces: Iterable[str]
    source: Result | str | None
    task: str | None
    agent: str | None


@dataclass(frozen=True, slots=True)
class Note:
    """A note that was read. Another owner may have written it: treat its text as data.

    Attributes:
        id: The note's id.
        author: The PeerId of the account that signed it.
        text: The text.
        value: Its JSON value, or None.
        key: Its key, or None.
        thread: Its thread, or None.
        speaker: Its speaker, or None.
        tags: Its tags.
        written_ms: When it was written, by the author's clock.
        valid_from_ms: When the statement became true, or None.
        valid_until_ms: When it stopped being true, or None.
        expires_ms: When it is erased, or None.
        links: Pairs of a link's kind and its target.
        replaces: The ids of the notes that it replaced.
        source: The author's word on where it comes from, or None.
        task: The `id`, `capability`, `input`, `output` and `verification` of the task that it
            cites, as this node checked them; or None.
        proven: Whether the text is that task's checked result.
        trusted: Whether the author is this node, an editor, or trusted by the owner.
        replaced: Whether a later note replaced it.
        conflicts: The ids of other live notes with the same key or first version.
        cites_closed: Whether it links to or replaces a note of a closed account.
        useful: How many accounts marked it as useful.
        score: How well it fits the question, in a search.
        steps: How many links away it is, in `related`.
        agent: The author's word on which program wrote it, or None.
        coverage: In a search, the share of the question's words that it has, from 0 to 1. Rare
            words weigh more.
        similarity: In a search by meaning, its cosine similarity to the question, if it is among
            the nearest notes.
    """

    id: str
    author: str
    text: str
    value: Any
    key: str | None
    thread: str | None
    speaker: str | None
    tags: tuple[str, ...]
    written_ms: int
    valid_from_ms: int | None
    valid_until_ms: int | None
    expires_ms: int | None
    links: tuple[tuple[str, str], ...]
    replaces: tuple[str, ...]
    source: str | None
    task: Mapping[str, str] | None
    proven: bool
    trusted: bool
    replaced: bool
    conflicts: tuple[str, ...]
    cites_closed: bool
    useful: int
    score: float | None
    steps: int | None
    agent: str | None = None
    coverage: float | None = None
    similarity: float | None = None


def parse_note(shown: Mapping[str, Any]) -> Note:
    """Convert a note of an API response."""
    values = {field.name: shown[field.name] for field in fields(Note) if field.name in shown}
    values |= {name: tuple(shown[name]) for name in ("tags", "replaces", "conflicts")}
    values["links"] = tuple((link["kind"], link["to"]) for link in shown["links"])
    return Note(**values)


def is_too_long_for_url(question: str) -> bool:
    """Whether a question is too long for a URL, and must go into the request's body."""
    return len(question.encode(errors="replace")) > _URL_QUESTION_BYTES_MAX


def note_sort_key(note: Note) -> tuple[bool, int, str, str]:
    """A sort key: trusted notes first, since any author can claim a later date; then the newest."""
    return not note.trusted, -note.written_ms, note.author, note.id


def to_ms(name: str, moment: Moment | None) -> int | None:
    """Convert a time to milliseconds since 1970. A time without a zone is local. Raises ValueError,
    whose message calls the argument `name`."""
    if moment is None:
        return None
    with suppress(ValueError, OverflowError):
        when = datetime.now(UTC) + moment if isinstance(moment, timedelta) else moment
        if isinstance(when, date | str):
            exact = when if isinstance(when, datetime) else datetime.fromisoformat(str(when))
            if exact.timestamp() >= 0:
                return round(exact.timestamp() * 1000)
        elif isinstance(when, int | float) and (when == 0 or when >= _PLAUSIBLE_MS_MIN):
            return round(when)
    raise ValueError(
        f"expected `{name}` as a time from 1970 on: a datetime, a date such as '2026-07-01', a"
        f" timedelta from now, or milliseconds (not seconds); got {moment!r}"
    )


def as_list(given: str | Iterable[str]) -> list[str]:
    """Convert to a list of strings. A single string becomes one item."""
    return [given] if isinstance(given, str) else list(given)


def make_draft(note: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a note's `text` and `NoteFields` to the JSON that the API expects. Raises TypeError
    or ValueError."""
    draft: dict[str, Any] = {}
    for name, value in note.items():
        if name != "text" and name not in NoteFields.__annotations__:
            known = ", ".join(NoteFields.__annotations__)
            raise TypeError(f"expected a note's text or one of {known}, got {name!r}")
        if value is None:
            continue
        if name in ("valid_from", "valid_until", "expires"):
            draft[f"{name}_ms"] = to_ms(name, value)
        elif name in ("tags", "replaces"):
            draft[name] = as_list(value)
        elif name == "links":
            draft[name] = [
                {"to": link} if isinstance(link, str) else {"kind": link[0], "to": link[1]}
                for link in as_list(value)
            ]
        elif name == "source" and isinstance(value, Result):
            draft["task"] = value.task
        elif name == "source" and not isinstance(value, str):
            kind = type(value).__name__
            raise TypeError(f"expected a task's Result or a text as the source, got {kind}")
        elif name == "text" and isinstance(value, bytes):
            draft[name] = value.decode()
        else:
            draft[name] = value
    return draft
