"""Test vectors of the messages about commands: orders, outcomes, the queue, and a run's streams.

Each is MessagePack in a Zstandard frame. The frames hold one uncompressed block, so that their
bytes do not depend on the compressor's version.
"""

from collections.abc import Iterator
from typing import Any, get_args

import msgspec
import zstandard

from devnet.vectors.fixtures.kinds import describe
from devnet.vectors.fixtures.places import CLIENT, digest
from devnet.vectors.form import Layer, Setting, VectorFile
from devnet.vectors.generators.draft import VectorDraft, make_file
from econode.exec.formats import queue_messages as runs
from econode.exec.formats import steps, streams
from econode.exec.formats import system_messages as systems
from econode.exec.formats.manifest import make_key
from econode.exec.formats.messages import (
    MESSAGE_BYTES_MAX,
    Order,
    Outcome,
    Request,
    RunStatus,
    Surveyed,
)
from econode.exec.formats.queue_messages import BID_MAX, NO_BID
from econode.exec.formats.states import RunState

_JOB = digest("job")
_RUN = digest("run")[:16]
_RECIPE = make_key(b"manifest")
_USAGE = runs.RunUsage(1_000, 1_500, ((980, 1 << 20), (1_000, 2 << 20)))
_ORDER = Order(
    job=_JOB,
    argv=(b"make", b"all"),
    path=b"/home/ann/study",
    manifests=(_RECIPE,),
    environment=b"",
    variables={b"LANG": b"C"},
    revision=3,
    borrows=True,
    time_limit_s=3_600,
    rate=150,
    bid=200,
)
_ENTRY = runs.QueueEntry(
    buyer=CLIENT.public,
    job=_JOB,
    command="make all",
    state=RunState.QUEUED,
    reason="it waits for cores",
    age_ms=5_000,
    cores=2,
    borrows=False,
    memory_bytes=1 << 30,
    gpus=0,
    tally=runs.StageCounts(waiting=1),
)
_FILE = systems.SystemFileIndex(make_key(_RECIPE), 7)
_SHORT_ID = ("run", _RUN[:-1])
CASES: tuple[tuple[msgspec.Struct, list[tuple[str, Any]]], ...] = (
    (_ORDER, [("argv", []), ("bid", NO_BID - 1), ("bid", BID_MAX + 1), ("rate", -1)]),
    (Outcome(0, tally=runs.StageCounts(done=1), core_ms=1_980, usage=_USAGE), [("exit_code", 256)]),
    (
        runs.Add(_RUN[::-1], (runs.ArrayMember(_RUN, (b"true",), {}, _RECIPE),), True),
        [("sale", b"")],
    ),
    (runs.Withdraw((_RUN,)), [("runs", [_RUN[:-1]])]),
    (runs.Withdrawn((_RUN,)), [("runs", [_RUN + b"\0"])]),
    (runs.ListQueue(wants_prices=True), []),
    (runs.QueueListing(4, 1, (_ENTRY,), 0, (runs.RatePoint(9_000, 162, 125),)), [("cores", -1)]),
    (runs.Survey((_RUN,)), [("runs", [_RUN[:-1]])]),
    (
        Surveyed(
            (RunStatus(), RunStatus(RunState.ENDED, Outcome(failure="full", has_begun=False)))
        ),
        [("runs", [["asleep", None]])],
    ),
    (runs.SetPause(_RUN, 60), [("seconds", 61), ("sale", b"")]),
    (
        runs.Follow(_RUN, 1, after=((_JOB, 60),), edited={b"table.csv": digest("table")[:20]}),
        [("number", -1), ("after", [[_JOB[:-1], 1]])],
    ),
    (runs.Following(False, "all.log"), [("conflict", "x" * 201)]),
    (runs.Inspect(_RUN), [_SHORT_ID]),
    (
        runs.Inspection(RunState.RUNNING, _USAGE),
        [
            ("state", "asleep"),
            ("usage", {"step_ms": 0}),
            ("usage", {"steps": [[0, 0]] * (runs.USAGE_STEPS_MAX + 1)}),
        ],
    ),
    (streams.Open(_RUN, 1, port=6006), [("port", 0), ("port", 65_536), ("size", [24, 10_001])]),
    (streams.Write(_RUN, 0, 7, b"ls\r", size=(24, 80), is_interactive=True), [("number", -1)]),
    (streams.Read(_RUN, 0, 7), [_SHORT_ID, ("stream", (1 << 62) + 1)]),
    (streams.Segment(b"bye\r\n", is_last=True, exit_code=0), [("exit_code", 256)]),
    (streams.Close(_RUN, 1), [_SHORT_ID]),
    (steps.StartStep(_RUN, 7, (b"make",), edits=_RECIPE, known_changes=b""), [("argv", [])]),
    (steps.PollStep(_RUN, 7, 8), [_SHORT_ID, ("offset", -1)]),
    (steps.FeedStep(_RUN, 7, 0, b"yes\n", is_last=True), [("step", -1)]),
    (steps.Signal(_RUN, 7, 1, "SIGTERM"), [("name", "15")]),
    (steps.CloseOutput(_RUN, None, 1), [("stream", 0), ("step", -1)]),
    (steps.StepProgress(True, log=b"\1\0\0\0\3ok\n", exit_code=0), [("exit_code", 256)]),
    (systems.Stock(systems.SystemPart(b"/usr", _RECIPE)), [("part", [b"/" * 4_096, _RECIPE])]),
    (systems.Stocked(b"\0\1\0"), []),
    (systems.AwaitReads(7), [("after", -1)]),
    (
        systems.Reads(8, needed=(_FILE,)),
        [("needed", [[_RECIPE[:-1], 7]]), ("likely", [[_RECIPE, -1]])],
    ),
    (
        systems.Supply([systems.SystemBlock(_FILE, 0, b"hello\n")]),
        [("changed", [[_RECIPE, 1_000_000]])],
    ),
)
"""A valid message of each type, and values that its fields must not have."""
_SINGLE_SEGMENT = b"\xa0"
"""The header byte of a Zstandard frame that has a size of four bytes, and no checksum."""


def make_files() -> Iterator[VectorFile]:
    setting = Setting(size_max=MESSAGE_BYTES_MAX)
    for message, beyond_bounds in CASES:
        struct = type(message)
        if name := struct.__struct_config__.tag:
            role = "request" if struct in get_args(Request) else "response"
        else:
            name = role = struct.__name__.lower()
        drafts = _list_drafts(message, beyond_bounds)
        yield make_file(f"command-{name}", f"command_{role}", describe(struct), setting, drafts)


def _make_frame(content: bytes, stated_size: int | None = None) -> bytes:
    size = len(content) if stated_size is None else stated_size
    last_raw_block = (len(content) << 3 | 1).to_bytes(3, "little") + content
    return zstandard.FRAME_HEADER + _SINGLE_SEGMENT + size.to_bytes(4, "little") + last_raw_block


def _make_draft(flag: str, comment: str, value: Any, layer: Layer | None = None) -> VectorDraft:
    return VectorDraft(flag, comment, _make_frame(msgspec.msgpack.encode(value)), layer)


def _list_drafts(
    message: msgspec.Struct, beyond_bounds: list[tuple[str, Any]]
) -> Iterator[VectorDraft]:
    content = msgspec.msgpack.encode(message)
    value = msgspec.msgpack.decode(content)
    fields = msgspec.structs.fields(message)
    optional = {field.name for field in fields if not field.required}
    required = {name: item for name, item in value.items() if name not in optional}
    yield _make_draft("Valid", "as an honest peer writes it", value)
    yield _make_draft("Valid", "without the optional fields", required)
    yield _make_draft("UnknownField", "a newer field, to be ignored", value | {"zz_newer": 1})
    for missing in required:
        rest = {name: item for name, item in required.items() if name != missing}
        yield _make_draft("MissingField", f"without {missing}", rest, "schema")
    if "type" in value:
        yield _make_draft("UnknownType", "of no known type", value | {"type": "zz"}, "schema")
    first = fields[0].name
    yield _make_draft("WrongFieldType", f"{first} is a float", required | {first: 0.5}, "schema")
    for name, item in beyond_bounds:
        yield _make_draft("OutOfBounds", f"in {name}", required | {name: item}, "schema")
    for flag, comment, data in (
        ("Truncated", "the frame lacks its last byte", _make_frame(content)[:-1]),
        ("Truncated", "the map lacks its last byte", _make_frame(content[:-1])),
        ("TrailingBytes", "a byte after the map", _make_frame(content + b"\xc0")),
        ("TooLong", "a stated size above 4 MiB", _make_frame(content, MESSAGE_BYTES_MAX + 1)),
        ("Malformed", "without a frame", content),
    ):
        yield VectorDraft(flag, comment, data, "schema")
