"""The requests that a buyer's `econode exec` sends to a seller, and their responses.

Each is MessagePack in one Zstandard frame, and safe to repeat. The command itself is bought as a
run (`protocols.calls`), whose input is an `Order` and whose output is an `Outcome`. The module
`revisions` says what a `revision` stands for.
"""

import hashlib
import struct
from collections.abc import Iterator
from enum import StrEnum
from typing import Annotated, Any, Literal

import msgspec

from econode.exec.formats.queue_messages import (
    BID_MAX,
    MEMBERS_AT_ONCE,
    NO_BID,
    Add,
    Follow,
    Following,
    Inspect,
    Inspection,
    ListQueue,
    QueueListing,
    RunId,
    RunUsage,
    SetPause,
    StageCounts,
    Survey,
    Withdraw,
    Withdrawn,
)
from econode.exec.formats.states import RunState
from econode.exec.formats.steps import StepProgress, StepRequest
from econode.exec.formats.streams import Segment, StreamRequest
from econode.exec.formats.system_messages import ListedSystem, Reads, Stocked, SystemRequest
from econode.formats.compression import compress_if_worthwhile, expand, read_plain_size
from econode.problem import InvalidSchema

FEATURE = "commands"
INTERACTIVE_FEATURE = "terminals"
PRODUCT = hashlib.sha256(b"econode/commands/1").digest()
"""The id under which sellers offer to run commands."""
TERM_SECONDS = 60
"""The time between TERM and a planned kill."""
SHARED_BYTES_MIN, SHARED_FILES_MAX = 64 << 20, 100
"""The least size and the most number of files that the commands of one `--each` share read-only,
instead of getting a copy each."""
INCLUDED_MOUNTS_MAX = 200
ACCOUNTS_BYTES_MAX = 512 << 10
LEFTOVER_BYTES_MAX = 2 << 30
LEFTOVER_FILES_MAX = 10_000
LEFTOVER_NAMES_MAX = 20
BATCH_BYTES = 1 << 20
"""The content that one message carries, give or take a chunk."""
ENCLOSED_BYTES_MAX = 128 << 10
"""The content that goes unasked with an offer or an outcome. A home line carries it in about the
time of the round trip that this saves."""
PIECES_AT_ONCE = 64
MESSAGE_BYTES_MAX = 4 << 20
DEPOT_PREFIX = b"depot:"
"""Marks a request that the buyer's own node answers, instead of passing it on to a seller."""
OFFSET_PAST_LOG_END = 1 << 62
STDOUT = 1
STDERR = 2
LOG_HEAD = struct.Struct(">BI")
"""A command's log is a series of records: the stream's number, a length, and so many bytes."""

_Count = Annotated[int, msgspec.Meta(ge=0, le=1 << 62)]
_Text = Annotated[str, msgspec.Meta(max_length=2_000)]
_TerminalDimension = Annotated[int, msgspec.Meta(ge=0, le=10_000)]
_Name = Annotated[bytes, msgspec.Meta(max_length=1_000)]
_Digest = Annotated[bytes, msgspec.Meta(max_length=32)]
_Names = Annotated[tuple[_Name, ...], msgspec.Meta(max_length=LEFTOVER_NAMES_MAX)]
_PackagingName = Annotated[str, msgspec.Meta(pattern=r"\A[a-z0-9_-]+\Z", max_length=2_200)]
_PackagingNames = Annotated[tuple[_PackagingName, ...], msgspec.Meta(max_length=1_024)]
_Chunks = Annotated[list[bytes], msgspec.Meta(max_length=65_536)]
_Mounts = Annotated[tuple[tuple[bytes, bytes], ...], msgspec.Meta(max_length=INCLUDED_MOUNTS_MAX)]


class ImageUser(msgspec.Struct, frozen=True):
    """The user of an image. `users` and `groups` are the container's /etc/passwd and /etc/group."""

    name: Annotated[str, msgspec.Meta(min_length=1, max_length=256)]
    uid: Annotated[int, msgspec.Meta(ge=1, lt=1 << 31)]
    gid: Annotated[int, msgspec.Meta(ge=0, lt=1 << 31)]
    home: _Text
    users: Annotated[bytes, msgspec.Meta(max_length=ACCOUNTS_BYTES_MAX)]
    groups: Annotated[bytes, msgspec.Meta(max_length=ACCOUNTS_BYTES_MAX)]


class Order(msgspec.Struct, frozen=True, kw_only=True):
    """A command, to be run in the union of the `manifests` at the buyer's `path`.

    `terminals` are the streams that go to a terminal of `size` rows and columns. A command that
    `is_one_of_many` shares its large files with the others, read-only. With `is_merged`, standard
    error goes into standard output, which keeps their order.

    The command starts in the relative `working_folder`. `included` is the recipe of a further
    manifest. Each of `mounts` shows one of its paths read-only at a target, which may begin with
    `~/`. `zone_rule` replaces the variable TZ if the seller lacks that zone. `tools` describes a
    second environment, which comes later on the PATH.

    The call's rate is for the cores in its head. The command may use less, and the billed time
    shrinks in proportion: it reserves `cores`, or else one if it `borrows` idle ones. An order that
    `is_array` runs nothing itself, but is common to the members that follow. Without `gpus`, the
    seller chooses their number. The buyer renews a lapsed tab.

    `rate` is that of the seller's bid, if the buyer has read one. `bid` is the buyer's for the next
    turn, as a percentage of that. The call's rate is their product; a lower price shrinks the time.
    If it `has_terminal`, its input and output are a stream (see `streams`), and no log.
    """

    job: bytes
    argv: Annotated[tuple[bytes, ...], msgspec.Meta(min_length=1)]
    path: bytes
    manifests: Annotated[tuple[bytes, ...], msgspec.Meta(min_length=1, max_length=2)]
    environment: bytes
    variables: dict[bytes, bytes]
    has_input: bool = False
    terminals: tuple[Literal[1, 2], ...] = ()
    size: tuple[_TerminalDimension, _TerminalDimension] = (0, 0)
    is_merged: bool = False
    is_one_of_many: bool = False
    revision: _Count = 0
    working_folder: bytes = b""
    included: bytes = b""
    mounts: _Mounts = ()
    tools: bytes = b""
    zone_rule: _Text = ""
    umask: Annotated[int, msgspec.Meta(ge=0, le=0o077)] | None = None
    cores: _Count = 0
    borrows: bool = False
    gpus: _Count | None = None
    time_limit_s: _Count = 0
    may_retry: bool = False
    is_array: bool = False
    has_terminal: bool = False
    has_forwarded_ports: bool = False
    rate: _Count | None = None
    bid: Annotated[int, msgspec.Meta(ge=NO_BID, le=BID_MAX)] = NO_BID
    cache: _Count = 0
    """Which of the project's caches to use. The buyer's node gives each API token its own."""
    follows: bool = False
    """Whether nothing may start before a `Follow` says so."""
    awaits_recovery: bool = False
    """Whether an array's run stays queued if the machine fails before its start."""
    is_checked: bool = False
    """Whether runs get an empty `~/.cache`, and report their `Conditions`."""
    programs: bytes = b""
    """A folder of the container that comes first on the PATH."""
    image: bytes = b""
    """A folder of the `included` manifest, which takes the place of the seller's system."""
    entry_point: tuple[bytes, ...] = ()
    """The words that precede `argv`, also that of a member."""
    idle_s: _Count = 0
    """If set, the run is a workspace: it only takes steps, and ends after so long without one."""
    system: ListedSystem | None = None
    """The buyer's own system or image, in place of the seller's system."""
    account: ImageUser | None = None
    """The user that an image's command runs as."""
    is_detached: bool = False
    """Whether nobody attends the run, so that it may begin anew after its seller's restart."""
    scratch_folders: Annotated[tuple[bytes, ...], msgspec.Meta(max_length=8)] = ()
    """Further paths at which the command finds an empty, writable folder that is discarded."""

    @property
    def is_whole_job(self) -> bool:
        """Whether the run is its job's only one, so that the job ends with it."""
        return not (self.is_one_of_many or self.is_checked)


class Conditions(msgspec.Struct, frozen=True):
    """A seller's unverified report of a run's circumstances, which may explain a difference.

    `processor` is a digest of the CPU's features. `programs` is one of the code that the run has
    used from outside the project, and empty if that is unknown. A run `has_grants` if it had the
    network, a GPU or a folder of its seller. It `was_disturbed` by a restart or by the kernel.
    `listing` is a digest of the order in which its machine lists folders; empty if that is unknown.
    """

    cores: _Count
    processor: _Digest
    programs: _Digest
    has_grants: bool
    was_disturbed: bool
    listing: _Digest = b""


class Leftovers(msgspec.Struct, frozen=True):
    """What a command has written outside its project. `files` is the recipe of a manifest.

    `discarded` names temporary files, and `lost` the results that exceed a limit.
    """

    files: bytes = b""
    discarded: _Names = ()
    lost: _Names = ()


class Outcome(msgspec.Struct, frozen=True):
    """How a command ended: by itself with `exit_code`, or by a `failure`. `changes` is the recipe
    of the manifest of its changes; None if they have yet to be collected. A call's output has the
    `tally` of its commands, and the `core_ms` that they have used. A run `is_lost` if the seller's
    machine has failed it."""

    exit_code: Annotated[int, msgspec.Meta(ge=0, le=255)] | None = None
    failure: _Text = ""
    changes: bytes | None = None
    leftovers: Leftovers = Leftovers()
    tally: StageCounts | None = None
    core_ms: _Count = 0
    is_lost: bool = False
    usage: RunUsage | None = None
    """Only the output of a single command's call has it."""
    has_met_limit: bool = False
    """Whether the `failure` is a limit that the order gave: time, memory, or a stayed setting."""
    has_begun: bool = True
    run_ms: _Count = 0
    memory_bytes: _Count = 0
    """The responses about one run have these three. The memory is its peak."""
    conditions: Conditions | None = None
    """Those of a run that `is_checked`."""
    ended_programs: _Names = ()
    """The names of the processes that the seller has ended, since the command had exited."""

    def describe_ended_programs(self) -> str:
        names = ", ".join(name.decode(errors="replace") for name in self.ended_programs)
        return names and f"these processes still ran at the command's end, and were ended: {names}"

    @property
    def is_machines_failure(self) -> bool:
        """Whether the run might have gone better elsewhere. An exit code is the input's own."""
        return self.exit_code is None and not self.has_met_limit

    @property
    def is_withdrawal(self) -> bool:
        return self.failure == WITHDRAWN.failure


WITHDRAWN = Outcome(failure="it was withdrawn before its start")
"""The outcome of a withdrawn run. Stored records have no other sign of that, so its text
is part of the format and must not change."""
TIMED_OUT = "it has reached its time limit"
"""Begins the `failure` of such a run."""


class RunStatus(msgspec.Struct, frozen=True, array_like=True):
    """A run that the seller lacks has no `state`. One whose time is unpaid has no `outcome`."""

    state: RunState | None = None
    outcome: Outcome | None = None


class Surveyed(msgspec.Struct, frozen=True, tag="surveyed"):
    """The status of each run of a `Survey`, in its order. The outcomes name no files."""

    runs: Annotated[tuple[RunStatus, ...], msgspec.Meta(max_length=MEMBERS_AT_ONCE)]


class Probe(msgspec.Struct, frozen=True, tag="probe"):
    """Asks whether a program could run. `machine` is set if it needs that architecture."""

    program: bytes
    path: bytes
    machine: _Text
    environment: bytes


class Offer(msgspec.Struct, frozen=True, tag="offer"):
    """Asks which chunks of a folder the seller lacks, once it has stored these `chunks`.

    With the `path` of a coming order, the seller may write the files as their chunks arrive.
    """

    manifest: bytes
    chunks: _Chunks = []
    path: bytes = b""


class Expect(msgspec.Struct, frozen=True, tag="expect"):
    """Asks which of these `keys` the seller lacks, while the project at `path` is still scanned.

    `files` is a manifest of files that will be whole once those have come.
    """

    path: bytes
    keys: bytes
    files: bytes


class Lacking(msgspec.Struct, frozen=True, tag="lacking"):
    """One byte for each distinct chunk, 1 if it is lacking: of the manifest itself, or once that is
    whole, `of_files`."""

    of_files: bool
    flags: bytes


class Chunks(msgspec.Struct, frozen=True, tag="chunks"):
    """Chunks for the seller to store, or the response to `Get`."""

    chunks: _Chunks


class Get(msgspec.Struct, frozen=True, tag="get"):
    recipe: bytes


class Poll(msgspec.Struct, frozen=True, tag="poll"):
    """Asks for a run's log from `offset` on, or for its end if that is None. If the buyer gives the
    `phase` that it knows, the response waits some seconds for news. If it gives the number of its
    `known_pieces`, further ones are news too."""

    run: RunId
    offset: _Count | None
    phase: _Text | None = None
    wants_chunks: bool = False
    known_pieces: _Count | None = None


class FilePiece(msgspec.Struct, frozen=True, array_like=True):
    """The next `keys` of a changed file, whose chunks can be fetched before the outcome is known.

    It is only a hint: the outcome's manifest decides what the file holds.
    """

    path: Annotated[bytes, msgspec.Meta(max_length=4_096)]
    keys: bytes


class PhaseKind(StrEnum):
    """The phases that a buyer shows only while they last."""

    PREPARATION = "preparation"
    FILE = "file"
    """The command waits for a file of its buyer's system."""


class Progress(msgspec.Struct, frozen=True, tag="progress"):
    """Whole records of the log. `phase` says what the command waits for, and is empty while it
    runs. `outcome` comes with the log's last records. All `is_withheld` while time is unpaid."""

    is_known: bool
    phase: _Text = ""
    log: bytes = b""
    outcome: Outcome | None = None
    is_withheld: bool = False
    is_queued: bool = False
    revision: _Count = 0
    chunks: _Chunks = []
    """For a poll that `wants_chunks`: those of the outcome's changes, if they are small."""
    phase_kind: _Text = ""
    """A `PhaseKind`, or empty."""
    pieces: Annotated[tuple[FilePiece, ...], msgspec.Meta(max_length=PIECES_AT_ONCE)] = ()
    """Those after the poll's `known_pieces`, while the seller stores an ended command's changes."""

    @property
    def is_waiting(self) -> bool:
        """Whether the command is queued, being prepared, frozen or missing a file."""
        return bool(self.phase)


class Input(msgspec.Struct, frozen=True, tag="input"):
    """Standard input from `offset` on. Unless it `is_spooled`, the command's reading paces it."""

    run: RunId
    offset: _Count
    data: bytes
    is_last: bool
    is_spooled: bool


class Interrupt(msgspec.Struct, frozen=True, tag="interrupt"):
    """Ctrl-C. Only a run's first counts."""

    run: RunId


class Collect(msgspec.Struct, frozen=True, tag="collect"):
    """Asks for a run's changes so far."""

    run: RunId


class Collected(msgspec.Struct, frozen=True, tag="collected"):
    changes: bytes


class Fetched(msgspec.Struct, frozen=True, tag="fetched"):
    """The buyer has a run's final files, so the seller may delete them when it needs the space."""

    run: RunId


class Forget(msgspec.Struct, frozen=True, tag="forget"):
    """Asks the seller to delete all that it keeps of the project at `path`, or only its caches.

    `cache` chooses one of them, as in an Order.
    """

    path: bytes
    is_cache_only: bool = False
    cache: int | None = None


class Done(msgspec.Struct, frozen=True, tag="done"):
    """Without `is_taken`, the request must be sent again. A probe learns the `revision`.

    It also learns the seller's `glibc`, whether this buyer `has_gpu`, the allowed conda `channels`
    besides conda-forge, and the probed environment's packages that are `lacking` in its indexes.
    """

    is_taken: bool = True
    gpus: _Count = 0
    """The number of GPUs that the buyer may use."""
    time_limit_s: _Count = 0
    """The owner's limit on a command's run time, if any."""
    revision: _Count = 0
    glibc: tuple[_Count, _Count] | None = None
    has_gpu: bool = False
    channels: _PackagingNames = ()
    lacking: _PackagingNames = ()
    has_folders: bool = False
    has_network: bool = False
    """Whether the seller grants these to this buyer."""
    cuda: tuple[_Count, _Count] | None = None
    """The newest version of CUDA that the driver of the granted GPUs runs."""
    linux: tuple[_Count, _Count] | None = None
    microarchitecture: Annotated[str, msgspec.Meta(pattern=r"\A[a-z0-9_.]{0,32}\Z")] = ""
    """The kernel's version, and the processor by the name that conda's `__archspec` has."""
    fuse_obstacle: _Text = ""
    """Why a run must wait for the whole of its `system`, if it must."""
    room_bytes: _Count | None = None
    """The most that it could store for this buyer."""


class RefusalCause(StrEnum):
    """The refusals on which a buyer acts."""

    NO_PROGRAM = "no-program"
    HAS_ENDED = "has-ended"


class Refusal(msgspec.Struct, frozen=True, tag="refusal"):
    detail: _Text
    cause: _Text = ""
    """A `RefusalCause`, or empty."""


Request = (
    Probe
    | Offer
    | Expect
    | Chunks
    | Get
    | Poll
    | Input
    | Interrupt
    | Collect
    | Fetched
    | Forget
    | Add
    | Withdraw
    | ListQueue
    | Inspect
    | Survey
    | SetPause
    | Follow
    | StreamRequest
    | StepRequest
    | SystemRequest
)
Response = (
    Lacking
    | Chunks
    | Progress
    | Collected
    | Done
    | Refusal
    | Withdrawn
    | QueueListing
    | Inspection
    | Surveyed
    | Following
    | Segment
    | StepProgress
    | Reads
    | Stocked
)


def encode(message: msgspec.Struct, level: int = 3) -> bytes:
    return compress_if_worthwhile(msgspec.msgpack.encode(message), level)


def read_size(data: bytes) -> int:
    """The size of a message once it is unpacked. Raises InvalidSchema."""
    return read_plain_size(data, MESSAGE_BYTES_MAX)


def decode(data: bytes, kind: Any) -> Any:
    """Decode a message of the type `kind`. Raises InvalidSchema."""
    plain = expand(data, MESSAGE_BYTES_MAX)
    try:
        return msgspec.msgpack.decode(plain, type=kind)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise InvalidSchema(f"a message about a command cannot be read: {error}") from None


def split_log(log: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the stream and the bytes of each whole record at the start of `log`."""
    start = 0
    while start + LOG_HEAD.size <= len(log):
        stream, size = LOG_HEAD.unpack_from(log, start)
        start += LOG_HEAD.size + size
        if stream not in (STDOUT, STDERR) or start > len(log):
            return
        yield stream, log[start - size : start]
