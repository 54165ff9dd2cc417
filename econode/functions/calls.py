"""The data types of an Executor: pickled functions (`PickledFunction`), their calls, and outcomes.

"Own" means on the buyer's machine, and a partner is a seller's machine. Offered files are the files
that `Executor(files=...)` lets partners read. `executor` fields hold the seller's PeerId.

A call goes to a seller either in an auctioned task or directly, without an auction. The seller runs
it in a sandbox, by the capability (kind of task) `native`. A lone seller has no second seller to
check its results, so the buyer's machine runs a sample of its calls again.
"""

import os
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from econode.formats.file_list import NamedFile
from econode.formats.folder_listing import Listing
from econode.functions.capture.offer_listing import Listed
from econode.functions.capture.packages import FunctionPackages, StoredLock
from econode.functions.local.shared_copies import SharedCopy
from econode.functions.scheduling.model import AllowedMachines, WorkItem, Workload
from econode.functions.termination import masking_signals
from econode.runtime import own_modules
from econode.runtime.settings import Settings

OWN = "own"
"""The value of `checks` for a result that this machine computed."""


class FunctionSource(NamedTuple):
    """The name, lines and file of a function's code, for completing remote tracebacks."""

    name: str
    lines: range
    file: str


class CallContext(NamedTuple):
    """The program's folder, `sys.path` and environment when a call was submitted.

    Only the folder's path is sent to sellers.
    """

    folder: str
    path: list[str]
    variables: dict[str, str]


def read_context() -> CallContext:
    return CallContext(os.getcwd(), [*map(os.path.abspath, sys.path)], dict(os.environ))


class VariableGroup(NamedTuple):
    """Global variables that share objects, and so are pickled together.

    `members` are indices into the call's variables, and `data` is the pickled list of their values.
    """

    members: tuple[int, ...]
    data: bytes


class OwnCall(NamedTuple):
    """A call in the form that is sent to a worker process on this machine.

    `function` and `arguments` are pickles, and `shared` has the paths of the files that they name.
    `reloaded` has the user's modules that the program has reloaded since the workers started, each
    with a version number and its source.
    """

    function: bytes
    arguments: bytes
    variables: tuple[own_modules.Variable, ...]
    groups: tuple[VariableGroup, ...]
    shared: dict[str, str]
    own: tuple[str, ...]
    reloaded: dict[str, tuple[int, own_modules.Source]]
    settings: Settings
    classes: tuple[str, ...] = ()
    seed: bytes = b""
    number: int = 0
    carried: tuple[str, ...] = ()
    """The folders of the user's packages whose data files are sent to partners."""
    uses_numpy: bool = False
    """Whether the function's packages include numpy, whose generators then need the seed too."""
    seeks_writes: bool = False
    """Whether to look for files that compiled code writes (`unseen_writes.py`)."""


@dataclass(slots=True, eq=False)
class FileReads:
    """Tracks the offered files that a call needs, by their relative paths.

    A partner gets a `listing` of all offered files, but the content of only some. `named` are the
    files whose paths occur in the call's code or arguments. `missed` are files that the call opened
    on a partner without having their content, and `misses` counts such runs. `bare` is the call's
    input without any offered file.
    """

    bare: bytes
    named: tuple[str, ...]
    submitted_s: float = field(default_factory=time.monotonic)
    missed: frozenset[str] = frozenset()
    misses: int = 0
    listed: Listed = Listed({})  # noqa: RUF009 (a tuple)
    sent: frozenset[str] = frozenset()
    """The files of `listing` whose content is included in the call's input."""
    mentioned: tuple[str, ...] = ()
    """The files that the cache key covers: `named`, and those within longer texts or patterns."""
    lock: StoredLock | None = None
    """The packages with which the call was last sent."""
    is_uploaded: bool = False
    submitted_ns: int = field(default_factory=time.time_ns)

    @property
    def listing(self) -> Listing:
        return self.listed.entries

    def predates_submission(self, path: str | Path) -> bool:
        """Whether a file exists, and has not changed since the call was submitted."""
        try:
            return os.stat(path).st_ctime_ns <= self.submitted_ns
        except OSError:
            return False


@dataclass(slots=True, eq=False)
class PickledFunction(Workload):
    """A pickled function (`code`) with its locked packages (`lock`).

    `sources` locates its code in files. The scheduler keeps its state in the base class.
    """

    lock: NamedFile
    code: NamedFile
    sources: frozenset[FunctionSource]
    reads_here: bool = False
    """Whether the function's results may depend on something that only this machine has."""
    keeps_history: bool = False
    """Whether a call's result has depended on the earlier calls of its process."""
    raises: set[str] = field(default_factory=set)
    """The names of the exception classes that a call raised both in a sandbox and locally."""
    missed: set[str] = field(default_factory=set)
    """The offered files that a call has opened before their content was sent."""
    first_missed: tuple[str, ...] = ()
    """The first few files of `missed`. A check on this machine gets them."""
    common: tuple[str, ...] = ()
    """The first few files that were missed twice. All further calls get them."""
    read_last: frozenset[str] = frozenset()
    """The offered files that the latest call has read."""
    read_twice: frozenset[str] = frozenset()
    """The offered files that both of the latest two calls have read."""
    absent_modules: set[str] = field(default_factory=set)
    """Optional modules that this machine lacks too. Each reply lists them again."""
    packages: FunctionPackages | None = None
    """Adds to `lock` the installed packages that the function needs without naming them."""

    @property
    def is_pinned(self) -> bool:
        """Whether all the function's calls must run on this machine."""
        return bool(self.home_reason) or self.placement is AllowedMachines.HOME


class CallFuture(Future[Any]):
    """The future of a call. Once it is done, `checks` names the checks that its result had."""

    checks = ""
    before_result: Callable[[], None] | None = None
    on_cancel: Callable[[], None] | None = None
    on_read: "Callable[[CallFuture], None] | None" = None
    """Called when the program first asks for the outcome."""
    replacement: "CallFuture | None" = None
    """The future of the call's repetition, if its result was taken back (`results/recalls.py`)."""

    def _read(self, timeout: float | None) -> "CallFuture":
        """Wait for the outcome, and return the future that has it."""
        super().exception(timeout)
        if on_read := self.on_read:
            on_read(self)
            self.on_read = None
        if self.replacement is None:
            return self
        final = self.replacement._read(timeout)
        self.checks = final.checks
        return final

    def result(self, timeout: float | None = None) -> Any:
        try:
            return Future.result(self._read(timeout))
        finally:
            del self  # else a raised exception and its future would keep each other alive

    def exception(self, timeout: float | None = None) -> BaseException | None:
        return Future.exception(self._read(timeout))

    def cancel(self) -> bool:
        if not super().cancel():
            return False
        self.mark_running()  # `concurrent.futures.wait` notices a cancellation only then
        if on_cancel := vars(self).pop("on_cancel", None):
            on_cancel()
        return True

    def mark_running(self) -> bool:
        """Mark the future as running. Returns False if it was cancelled, or has ended."""
        with self._condition:
            if self._state in ("PENDING", "CANCELLED") and self.set_running_or_notify_cancel():
                self.on_cancel = None  # else the future would keep its call's arguments alive
            return self.running()

    def add_done_callback(self, fn: Callable[[Future[Any]], object]) -> None:
        """Add a callback, which runs with signals unblocked. The Executor's threads block signals,
        and a process that the callback starts would otherwise inherit that."""
        super().add_done_callback(masking_signals(is_blocked=False)(fn))

    def set_result(self, result: Any) -> None:
        if self.before_result is not None:
            self.before_result()
        super().set_result(result)


@dataclass(slots=True, eq=False)
class FunctionCall(WorkItem):
    """One call of a program. `data` is its input for the capability `native`, and `paths` are this
    machine's copies of the files that the input names."""

    program: PickledFunction
    data: bytes
    paths: Mapping[NamedFile, Path]
    copies: Mapping[NamedFile, SharedCopy] = field(default_factory=dict)
    context: CallContext = field(default_factory=read_context)
    classes: Mapping[str, type] = field(default_factory=dict)
    """The user's classes that the result may contain, by name."""
    key: bytes = b""
    """The call's cache key: a digest of everything that is sent, except the random seed."""
    own: OwnCall | None = None
    reads: FileReads = field(default_factory=lambda: FileReads(b"", ()))
    failure: str = ""
    """The error with which the call failed in a sandbox, if this machine is to try it again."""
    has_run_beside: bool = False
    """Whether this machine has run the call while a seller had it, and may have made its files."""
    own_paths: tuple[Path, ...] = ()
    """Keeps the files that `own` names from being deleted."""
    unsent_variable: str = ""
    """An environment variable that the call's code names, and that does not travel."""
    supplied_attempt: int = 0
    supplying: threading.Lock = field(default_factory=threading.Lock)
    future: CallFuture = field(default_factory=CallFuture)
    lock: "threading.RLock" = field(default_factory=threading.RLock)
    """Held while the call's future is being completed, since several runs may finish at once."""

    @property
    def needs_run(self) -> bool:
        return not (self.run or self.future.done())

    def __bytes__(self) -> bytes:
        return self.data

    def measure_bytes(self) -> tuple[int, int]:
        return len(self.data), sum(file.size for file in self.paths)

    def count_unshared_bytes(self, other: WorkItem) -> int:
        assert isinstance(other, FunctionCall)
        return sum(file.size for file in self.paths if file not in other.paths)


class SellerResult(NamedTuple):
    """A seller's result, before the `files` that it names are downloaded.

    `checks` names the checks that other sellers have made. `task` is empty for a direct call.
    """

    files: list[NamedFile]
    body: bytes | memoryview
    checks: str = ""
    task: str = ""
    executor: str = ""


@dataclass(frozen=True, slots=True)
class FunctionOutcome:
    """The outcome of a call: its encoded result, the local paths of its files, and its checks.

    `executor` is empty if this machine ran the call. `task` is empty then, and for a direct call.
    """

    body: bytes | memoryview
    files: Sequence[Path] = ()
    checks: str = OWN
    task: str = ""
    executor: str = ""
    ended_ns: int = 0
    """When a run on this machine ended."""
