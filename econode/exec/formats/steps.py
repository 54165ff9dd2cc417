"""The requests for steps: further commands in a running one, without a terminal.

The buyer numbers each step, so all requests are safe to repeat. A step's output is a log like a
command's, but the seller keeps only the part that the buyer has not confirmed.
"""

from typing import Annotated

import msgspec

from econode.exec.formats.queue_messages import RunId

STEPS_MAX = 16
"""The most steps that run at once in one command."""
INPUT_BYTES_MAX = 256 << 10
CONFLICTS_MAX = 100
TEXT_CHARS_MAX = 2_000
IDLE_SECONDS = 600
"""A workspace's usual time without a step, after which it ends."""
IDLE_SECONDS_MAX = 86_400
WORKSPACE_ARGV = ("workspace",)
"""Stands for the command of a workspace, which runs none of its own."""

_Number = Annotated[int, msgspec.Meta(ge=0, le=1 << 62)]
_Chunks = Annotated[list[bytes], msgspec.Meta(max_length=65_536)]
_Paths = Annotated[tuple[bytes, ...], msgspec.Meta(max_length=CONFLICTS_MAX)]
_Text = Annotated[str, msgspec.Meta(max_length=TEXT_CHARS_MAX)]


class StartStep(msgspec.Struct, frozen=True, tag="start-step"):
    """Starts `argv`, and is answered like a first `PollStep`. The seller first stores the `chunks`.

    A workspace takes the `edits`, a manifest of changes, before the step. If it `is_whole_folder`,
    only its differences from the buyer's earlier files count, and the `named` paths. Nothing
    happens if the workspace has changed one of those paths, too, unless the step `overwrites` the
    `known_changes`, or all. An edit that cannot be written refuses the step, unless that
    `skips_unwritable`.
    If the output `is_text`, no record ends within a character of UTF-8.
    """

    run: RunId
    step: _Number
    argv: Annotated[tuple[bytes, ...], msgspec.Meta(min_length=1)]
    variables: dict[bytes, bytes] = {}
    has_input: bool = False
    is_merged: bool = False
    is_text: bool = False
    edits: bytes = b""
    chunks: _Chunks = []
    is_whole_folder: bool = False
    overwrites: bool = False
    known_changes: bytes | None = None
    named: tuple[bytes, ...] = ()
    skips_unwritable: bool = False


class PollStep(msgspec.Struct, frozen=True, tag="poll-step"):
    """Confirms the log before `offset`, and waits some seconds for more.

    With `known_changes`, the recipe that the buyer has seen last, the end brings a workspace's.
    """

    run: RunId
    step: _Number
    offset: _Number
    known_changes: bytes | None = None


class FeedStep(msgspec.Struct, frozen=True, tag="feed-step"):
    """Standard input from `offset` on."""

    run: RunId
    step: _Number
    offset: _Number
    data: Annotated[bytes, msgspec.Meta(max_length=INPUT_BYTES_MAX)]
    is_last: bool


class Signal(msgspec.Struct, frozen=True, tag="signal"):
    """Signals the processes of a step, or else of the command. A repeated `number` is ignored.

    The signal goes by its name, since systems number them differently.
    """

    run: RunId
    step: _Number | None
    number: _Number
    name: Annotated[str, msgspec.Meta(pattern=r"\ASIG[A-Z0-9]{1,10}\Z")]


class CloseOutput(msgspec.Struct, frozen=True, tag="close-output"):
    """Closes the pipe of a step's output, or else of the command's, since its reader has gone.

    The next write to it then fails, as it does behind `| head`.
    """

    run: RunId
    step: _Number | None
    stream: Annotated[int, msgspec.Meta(ge=1, le=2)]


class StepProgress(msgspec.Struct, frozen=True, tag="step-progress"):
    """Unless the step `has_started`, it has `conflicts`, or the request must be sent again.

    `exit_code` comes with the log's last records. `changes` is the recipe of all the workspace's
    changes so far, and `chunks` has their content if that is small and new.

    The edits at and below the `unwritten` paths may be missing. The `discarded` ones were no
    results, such as an environment, and went with a deleted folder. With the exit code, a `remark`
    says why Econode has ended processes, and a `failure` why it has ended the whole run.
    """

    has_started: bool
    phase: _Text = ""
    log: bytes = b""
    exit_code: Annotated[int, msgspec.Meta(ge=0, le=255)] | None = None
    conflicts: _Paths = ()
    changes: bytes | None = None
    chunks: _Chunks = []
    is_known: bool = True
    """Whether the seller has the run."""
    unwritten: _Paths = ()
    discarded: _Paths = ()
    remark: _Text = ""
    failure: _Text = ""


StepRequest = StartStep | PollStep | FeedStep | Signal | CloseOutput
