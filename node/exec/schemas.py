"""Requests and responses about commands whose files a caller uploads.

`econode.schemas.commands` has those that the Python client uses, too.
"""

from collections.abc import Iterator
from typing import Annotated, Any, Literal, cast

from msgspec import Meta, Struct, defstruct, field

from econode.exec.describe.forms import VariableName, Word
from econode.exec.describe.interfaces import describe_option, list_offered
from econode.exec.describe.option import Interface
from econode.exec.formats.steps import IDLE_SECONDS_MAX
from node.schemas.answer import Answer


class UploadedArchive(Answer, frozen=True):
    """An uncompressed tar archive, as `PUT /v1/files/content` has described it."""

    root: Annotated[str, Meta(pattern="^[0-9a-f]{64}$", max_length=64)]
    size_bytes: Annotated[int, Meta(ge=0, le=1 << 50)]


class UploadedCommand(Struct, frozen=True):
    """The fields that only HTTP has. `CommandOrder` adds the options."""

    argv: Annotated[tuple[Word, ...], Meta(max_length=10_000)] = ()
    archive: UploadedArchive | None = None
    files: dict[str, str] = field(default_factory=dict)
    project: Annotated[str, Meta(pattern="^[A-Za-z0-9_-]+$", max_length=64)] = "project"
    workspace_idle_s: Annotated[int, Meta(ge=1, le=IDLE_SECONDS_MAX)] | None = None

    def __post_init__(self) -> None:
        if bool(self.argv) == (self.workspace_idle_s is not None):
            raise ValueError("expected either `argv` or `workspace_idle_s`")


def _list_option_fields() -> Iterator[tuple[str, Any, Any]]:
    for option, (name, form, default) in list_offered(Interface.HTTP).items():
        type_ = form.annotate(description=describe_option(Interface.HTTP, option))
        yield name, type_ | None if default is None else type_, default


_ORDER_DOC = """\
A command, to be run in a folder with the content of `archive`, and the texts of `files`.

Nothing is filtered: the seller can read all of it. `tools` are packages of conda-forge, such as
`python=3.12` and `numpy`. Commands of one token and `project` share a `~/.cache` at a seller.

With `workspace_idle_s` instead of `argv`, the job is a workspace. It runs steps, and ends after
so many seconds without one.
"""
CommandOrder = cast(
    type[UploadedCommand],
    defstruct(
        "CommandOrder",
        _list_option_fields(),
        bases=(UploadedCommand, Answer),
        module=__name__,
        namespace={"__doc__": _ORDER_DOC},
        frozen=True,
        forbid_unknown_fields=True,
    ),
)


class StepOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A further command in a running job, with `input` as its standard input.

    A workspace first takes `files` and `deleted`, and what differs in `archive` from your earlier
    files. If it has changed one of those paths too, nothing happens, unless the order has
    `overwrite`. A path that cannot be written refuses the order.
    """

    argv: Annotated[tuple[Word, ...], Meta(min_length=1, max_length=10_000)]
    env: dict[VariableName, Word] = field(default_factory=dict)
    input: Annotated[str, Meta(max_length=16_000)] = ""
    archive: UploadedArchive | None = None
    files: dict[str, str] = field(default_factory=dict)
    deleted: tuple[str, ...] = ()
    overwrite: bool = False


class OutputPiece(Answer, frozen=True):
    """Text as the command wrote it. Bytes that are no UTF-8 are replaced."""

    stream: Literal["stdout", "stderr"]
    text: str


class CommandOutput(Answer, frozen=True):
    """A part of a command's output. Ask again from `next_offset` until it has `ended`.

    It then has its `exit_code`, or the `failure` that has stopped it. `phase` says what it waits
    for. `ended_programs` names the processes that still ran at its exit, and were ended.
    """

    pieces: tuple[OutputPiece, ...]
    next_offset: int
    phase: str
    ended: bool
    exit_code: int | None
    failure: str
    ended_programs: tuple[str, ...]


class StepOutput(Answer, frozen=True):
    """A part of a step's output. Ask again from `next_offset` until it has `ended`.

    That confirms the earlier output, which the seller then drops. A step waits while half a
    megabyte is unconfirmed. At the end, `note` says why Econode has ended the step, a background
    process or the whole job.
    """

    step: str
    pieces: tuple[OutputPiece, ...]
    next_offset: int
    phase: str
    ended: bool
    exit_code: int | None
    note: str = ""


class ChangedPath(Answer, frozen=True):
    """A path that a command has written or deleted. A link has a `target`."""

    path: str
    kind: Literal["file", "folder", "link", "deleted"]
    size_bytes: int
    target: str


class CommandChanges(Answer, frozen=True):
    """A command's changes to its folder; unless it has `ended`, those so far.

    `outside` names what it has written elsewhere, which these routes do not deliver.
    """

    changes: tuple[ChangedPath, ...]
    ended: bool
    outside: tuple[str, ...]
