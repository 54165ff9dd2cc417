"""The contents of a space (a shared memory): notes, and operations on shared documents.

The space's signed logs name these bodies only by their digests.
"""

import hashlib
from typing import Annotated, Final

import msgspec

from identity import schema
from identity.errors import InvalidSchema
from identity.schema import Digest, Name

TEXT_BYTES_MAX = 16 * 1024
VALUE_BYTES_MAX = 64 * 1024
PROOF_BYTES_MAX = 96 * 1024
OPERATION_BYTES_MAX = 128 * 1024
BODY_BYTES_MAX = 320 * 1024
LABEL_CHARS_MAX = 512
TAGS_MAX = 32
LINKS_MAX = 64
TIME_MS_MAX: Final = 253_402_214_400_000
"""The last day of the year 9999."""

Label = Annotated[str, msgspec.Meta(min_length=1, max_length=LABEL_CHARS_MAX)]
Moment = Annotated[int, msgspec.Meta(ge=0, le=TIME_MS_MAX)]
Nonce = Annotated[bytes, msgspec.Meta(min_length=16, max_length=16)]


class _Part(msgspec.Struct, frozen=True, forbid_unknown_fields=True, array_like=True):
    pass


class Link(_Part, frozen=True):
    """A typed link. `to` is a note's id in hex, or a name: the key or thread of notes."""

    kind: Name
    to: Label


class TaskProof(_Part, frozen=True):
    """Proof that a note's cited result came from a real task. `opened` is the committee's signed
    proof that the task was opened, and `result` the saved API response that proves its result.
    """

    opened: Annotated[bytes, msgspec.Meta(max_length=PROOF_BYTES_MAX)]
    result: Annotated[bytes, msgspec.Meta(max_length=PROOF_BYTES_MAX)]


class Note(_Part, frozen=True, tag="note"):
    """One note by one author. The salt keeps the note's digest from revealing an erased text.

    `value` is JSON. If the note is a new version of an earlier one, `origin` is the id of the first
    version. `proof` proves the result of a task that the note cites. All times are the author's
    unchecked claims.
    """

    salt: Nonce
    written_ms: Moment
    text: Annotated[str, msgspec.Meta(max_length=TEXT_BYTES_MAX)]
    value: Annotated[str, msgspec.Meta(max_length=VALUE_BYTES_MAX)] | None = None
    key: Label | None = None
    thread: Label | None = None
    speaker: Label | None = None
    tags: Annotated[tuple[Name, ...], msgspec.Meta(max_length=TAGS_MAX)] = ()
    valid_from_ms: Moment | None = None
    valid_until_ms: Moment | None = None
    expires_ms: Moment | None = None
    links: Annotated[tuple[Link, ...], msgspec.Meta(max_length=LINKS_MAX)] = ()
    origin: Digest | None = None
    source: Label | None = None
    proof: TaskProof | None = None


class DocumentChange(_Part, frozen=True, tag="change"):
    """One operation on a shared document. Spaces carry `data` without reading it."""

    salt: Nonce
    document: Label
    data: Annotated[bytes, msgspec.Meta(max_length=OPERATION_BYTES_MAX)]


Body = Note | DocumentChange


def compute_id(log: bytes, digest: bytes) -> bytes:
    """The id of the body with this SHA-256 in this log. Bodies in other logs have other ids."""
    return hashlib.sha256(b"econode-note" + log + digest).digest()


def decode_body(data: bytes) -> Body:
    """Decode and validate a note or a change to a document. Raises InvalidBytes."""
    body: Body = schema.decode(data, Body, size_max=BODY_BYTES_MAX)  # type: ignore[arg-type]
    if isinstance(body, Note):
        check_note(body)
    return body


def check_note(note: Note) -> None:
    """Raise InvalidSchema if a note is too large or empty, or its validity ends before it
    begins.
    """
    for name, text, size_max in (
        ("text", note.text, TEXT_BYTES_MAX),
        ("value", note.value or "", VALUE_BYTES_MAX),
    ):
        if (size := len(text.encode())) > size_max:
            raise InvalidSchema(f"expected a {name} of at most {size_max} bytes, got {size}")
    if not note.text.strip() and note.value is None:
        raise InvalidSchema("expected a text or a value, got neither")
    start = note.valid_from_ms
    end = note.valid_until_ms
    if start is not None and end is not None and end <= start:
        raise InvalidSchema(f"expected valid_until_ms after {start}, got {end}")
