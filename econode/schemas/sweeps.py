"""Requests and responses about sweeps: the jobs of `econode exec --each`."""

from typing import Annotated, Literal

import msgspec

from econode.schemas.base import Answer

SWEEP_INPUTS_MAX = 10_000
"""The most inputs of a detached sweep, and of one response's list."""
InputState = Literal["waiting", "running", "done", "failed", "skipped", "unknown"]
_Count = Annotated[int, msgspec.Meta(ge=0, le=1 << 50)]
_RunId = Annotated[bytes, msgspec.Meta(min_length=16, max_length=16)]


class SweepInput(Answer, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The command for one input, and its first seller. It `may_move` if all have its files.

    Only a sweep that follows other jobs gives the input's `text`.
    """

    argv: Annotated[tuple[bytes, ...], msgspec.Meta(min_length=1)]
    variables: tuple[tuple[bytes, bytes], ...]
    manifest: bytes
    seller: str
    may_move: bool
    text: bytes = b""


class SweepArray(Answer, frozen=True, forbid_unknown_fields=True):
    """An array that the job has bought, with the `manifests` that were sent to its seller."""

    seller: str
    sale: Annotated[bytes, msgspec.Meta(min_length=16, max_length=16)]
    manifests: Annotated[tuple[bytes, ...], msgspec.Meta(max_length=8)]


class SweepPlan(Answer, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A detached `exec --each` in the project `folder`. Each input reserves `cores`.

    With `may_retry`, an input that its machine has failed may begin again on another. A sweep that
    `awaits_inputs` keeps its arrays open until its predecessors have ended, and may have none yet.
    """

    folder: Annotated[bytes, msgspec.Meta(max_length=4_096)]
    cores: Annotated[int, msgspec.Meta(ge=1, le=1 << 20)]
    arrays: Annotated[tuple[SweepArray, ...], msgspec.Meta(min_length=1, max_length=256)]
    inputs: Annotated[tuple[SweepInput, ...], msgspec.Meta(max_length=SWEEP_INPUTS_MAX)]
    may_retry: bool = False
    awaits_inputs: bool = False

    def __post_init__(self) -> None:
        if not (self.inputs or self.awaits_inputs):
            raise ValueError("expected at least one of `inputs`")


class SweepPart(Answer, frozen=True):
    """The indexes of the inputs that one seller has, and the ids of their runs."""

    seller: str
    inputs: tuple[int, ...]
    runs: tuple[bytes, ...]


class InputShown(Answer, frozen=True):
    """One input of a sweep, as this node has last seen it. No `seller` means this machine, or none.

    A `failure` without an exit code is a limit that the input has met, or else
    `is_machines_failure`. The seller measures `run_ms` and the peak `memory_bytes`; they are null
    if they are unknown. Only a list of failed inputs has their `number` and `text`, and only if the
    node can read the project's history.
    """

    index: int
    state: InputState
    seller: str | None
    exit_code: int | None = None
    failure: str = ""
    is_machines_failure: bool = False
    run_ms: int | None = None
    memory_bytes: int | None = None
    number: int | None = None
    text: str | None = None


class SweepShown(Answer, frozen=True):
    """Where a sweep's inputs are. One that is neither in a part nor `moving` was refused.

    `reason` says why a seller last refused inputs, or stopped. An attended sweep has no `parts`.
    `inputs` lists at most 10,000 of all `count`, and only if the request gives `first`. Then
    `inherited` has all inputs of a sweep that has taken new ones from the jobs before it.
    """

    folder: bytes
    parts: tuple[SweepPart, ...]
    moving: tuple[int, ...]
    reason: str
    count: int = 0
    inputs: tuple[InputShown, ...] = ()
    inherited: tuple[SweepInput, ...] = ()


class SweepReceipt(Answer, frozen=True, forbid_unknown_fields=True):
    """All of a sweep's results are at home, and `done` inputs have succeeded."""

    done: Annotated[int, msgspec.Meta(ge=0, le=SWEEP_INPUTS_MAX)]


class SweepRun(Answer, frozen=True, forbid_unknown_fields=True):
    """An input's present run. An input gets a new `id` with each move."""

    index: _Count
    id: _RunId


class SweepResult(Answer, frozen=True, forbid_unknown_fields=True):
    """How a run has ended. Without an exit code or a limit of its own, its machine has failed."""

    run: SweepRun
    exit_code: Annotated[int, msgspec.Meta(ge=0, le=255)] | None
    failure: Annotated[str, msgspec.Meta(max_length=500)]
    has_met_limit: bool
    has_begun: bool
    run_ms: _Count
    memory_bytes: _Count


class SweepPlace(Answer, frozen=True, forbid_unknown_fields=True):
    """A machine of an attended sweep, with the news since the last turn. No `seller` is this one.

    With a `sale`, the command has `sent` runs to that array. Without, it runs each input itself.
    """

    seller: Annotated[str, msgspec.Meta(max_length=64)] | None
    sale: _RunId | None
    slots: Annotated[int, msgspec.Meta(ge=0, le=1 << 16)]
    sent: tuple[SweepRun, ...] = ()
    results: tuple[SweepResult, ...] = ()


class SweepTurn(Answer, frozen=True, forbid_unknown_fields=True):
    """The news of the command that attends a sweep of `count` inputs in the project `folder`.

    The first `home_only` inputs can only run on this machine. `places` keep their order from turn
    to turn, and `is_expecting` says that a further one is being opened.
    """

    folder: Annotated[bytes, msgspec.Meta(max_length=4_096)]
    cores: Annotated[int, msgspec.Meta(ge=1, le=1 << 20)]
    count: _Count
    home_only: _Count
    is_expecting: bool
    places: Annotated[tuple[SweepPlace, ...], msgspec.Meta(max_length=1_024)]


class PlaceDuties(Answer, frozen=True):
    """The runs that the command must start at one place, and those whose results it must fetch.

    A place that `is_suspect` has had a fault, and may have lost the files. `waits` says why its
    inputs stand still, and `remark` why some have left it.
    """

    to_start: tuple[SweepRun, ...]
    to_fetch: tuple[SweepRun, ...]
    is_open: bool
    is_idle: bool
    is_suspect: bool
    waits: str
    remark: str


class SweepDuties(Answer, frozen=True):
    """The duties at each place, in the turn's order. Each is listed until it is reported done."""

    places: tuple[PlaceDuties, ...]
    is_finished: bool
