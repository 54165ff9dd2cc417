"""Test vectors of the digests in a space (a shared memory): of its roster, notes and changes.

The roster lists the space's members and their roles. A change is an edit of a shared document.
"""

from collections.abc import Iterator
from typing import Any

import msgspec
from msgspec.structs import replace

from devnet.vectors.fixtures.faults import list_faults
from devnet.vectors.fixtures.places import CLIENT, MEMBER_KEYS, NETWORK, digest
from devnet.vectors.form import Layer, Setting, VectorFile
from devnet.vectors.generators.draft import VectorDraft, make_file, plain
from identity import cbor, schema
from protocols.memory import notes, roster
from protocols.memory.entries import compute_log_id


def make_files() -> Iterator[VectorFile]:
    about = "The roster of a space, whose SHA-256 stands in the keeper's cell."
    setting = Setting(rule="Roster", size_max=roster.ROSTER_BYTES_MAX)
    yield make_file("space-roster", "space_roster", about, setting, _list_rosters())
    about = "The body of a note or of a change, whose SHA-256 and size stand in a space's log."
    setting = Setting(rule="space-body", size_max=notes.BODY_BYTES_MAX)
    yield make_file("space-body", "space_body", about, setting, _list_bodies())


def _read(value: msgspec.Struct) -> Any:
    return cbor.decode(schema.encode(value), size_max=roster.ROSTER_BYTES_MAX)


def _draft(flag: str, comment: str, value: msgspec.Struct) -> VectorDraft:
    layer: Layer | None = None if flag == "Valid" else "schema"
    return plain(flag, comment, _read(value), layer)


def _list_faults(valid: msgspec.Struct) -> Iterator[VectorDraft]:
    for fault in list_faults(type(valid), _read(valid), is_open=False):
        yield plain(fault.flag, fault.comment, fault.value, "schema")
    data = schema.encode(valid)
    yield VectorDraft("Truncated", "without its last byte", data[:-1], "cbor")
    yield VectorDraft("TrailingBytes", "a byte after it", data + b"\xf6", "cbor")


def _list_rosters() -> Iterator[VectorDraft]:
    space = roster.compute_space_id(NETWORK, CLIENT.public, "lab")
    keeper = roster.RosterMember(CLIENT.public, "editor")
    writer = MEMBER_KEYS[0]
    quota = (roster.NOTES_DEFAULT, roster.BYTES_DEFAULT)
    first = roster.Roster(space, digest("salt")[:16], False, *quota, 0, (keeper,))
    second = roster.set_role(first, writer, "writer", ())
    log = compute_log_id(space, writer, bytes(16))
    third = roster.set_role(second, writer, "removed", [roster.Cut(log, 3)])
    yield _draft("Valid", f"the space `lab` of {CLIENT.public.hex()} in {NETWORK.hex()}", first)
    yield _draft("Valid", "with a writer", second)
    yield _draft("Valid", "the writer is removed after 3 entries with a nonce of zeros", third)
    yield _draft("UnorderedSigners", "descending", replace(second, members=second.members[::-1]))
    yield _draft("RepeatedSigner", "one account twice", replace(first, members=(keeper, keeper)))
    yield from _list_faults(third)


def _list_bodies() -> Iterator[VectorDraft]:
    note = notes.Note(digest("salt")[:16], 1_767_225_600_000, "The pump fails above 40 °C")
    whole = replace(note, key="pump", tags=("hall",), links=(notes.Link("in", "hall-2"),))
    yield _draft("Valid", "a text alone", note)
    yield _draft("Valid", "with a key, a tag and a link", whole)
    yield _draft("Valid", "a value alone", replace(note, text="", value='{"bar":3}'))
    yield _draft("Valid", "a change", notes.DocumentChange(note.salt, "plan", b"\x80"))
    yield _draft("MissingField", "a blank text, and no value", replace(note, text=" "))
    ended = replace(note, valid_from_ms=5, valid_until_ms=5)
    yield _draft("OutOfBounds", "a validity that ends as it begins", ended)
    yield from _list_faults(whole)
