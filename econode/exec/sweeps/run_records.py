"""Records what each run of a sweep was given and has left, and tells which runs still hold.

A job's record lists the project as its runs found it. A run's record names its command, the paths
in that, and its results. `--resume` compares both with the project as it is now.
"""

import hashlib
import os
import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property

import msgspec

from econode.exec.folders.baseline import Baseline
from econode.exec.folders.local_tree import LocalTree, fingerprint
from econode.exec.folders.project import Project
from econode.exec.folders.receiving import appending
from econode.exec.folders.receiving.held import HeldResults
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.exec.folders.scope import ExtraKind, Scope, is_within
from econode.exec.folders.sending.scanning import scan_project
from econode.exec.formats.manifest import EntryKind, ManifestEntry, list_parents
from econode.project.file_kinds import has_source_suffix

_SEPARATORS = re.compile(r"""[\s=,;:<>|&()`]+""")
_REFERENCE = re.compile(r"\$\{?(ECONODE_\w+)\}?")
_OWN_VALUE = re.compile(r"ECONODE_(INPUT|COLUMN_\d+)")
_NUMBER_VARIABLE = "ECONODE_INPUT_NUMBER"
_SCRIPT_BYTES_MAX = 1 << 20
_VERSION_BYTES = 12

Listing = dict[bytes, bytes]
"""A short digest of each file and link of a project."""


class RunPlan(msgspec.Struct, frozen=True, array_like=True):
    """A run before its start. `command` is the digest of its command as filled in.

    Its input names the project's paths in `names`, which may not exist. `stamps` has the size and
    time of each named file that the project's listing lacks, by its absolute path.
    """

    command: bytes
    names: list[bytes]
    stamps: dict[bytes, bytes]


class SweepRunRecord(msgspec.Struct, frozen=True, array_like=True):
    """`appended` has the digests of the lines that the run has added to some of its `results`."""

    job: str
    plan: RunPlan
    results: list[ManifestEntry]
    has_succeeded: bool
    appended: dict[bytes, list[bytes]] = {}


class SweepStart(msgspec.Struct, frozen=True):
    """The project as a job's runs found it. `data` are the files that the command itself names.

    Runs in the real folder cannot tell their results, so their job notes all that was `written`.
    """

    scope: Scope
    listing: Listing
    data: list[bytes]
    is_checked: bool
    written: list[bytes] = []
    unsent_variables: frozenset[str] = frozenset()
    """Those that the code names, and that the user has declined to send."""
    kept_despite: Listing = {}
    """The edited files, as they were when the user chose to keep this job's results."""


def list_versions(entries: Iterable[ManifestEntry]) -> Listing:
    return {x.path: _shorten(x) for x in entries if x.kind in (EntryKind.FILE, EntryKind.LINK)}


def list_baseline(baseline: Baseline) -> Listing:
    return list_versions({**baseline.sent, **baseline.overlay}.values())


def list_changed(before: Listing, after: Listing) -> set[bytes]:
    return {path for path, _ in before.items() ^ after.items()}


def _shorten(entry: ManifestEntry | None) -> bytes:
    return (
        b""
        if entry is None or entry.kind is EntryKind.FOLDER
        else fingerprint(entry)[:_VERSION_BYTES]
    )


def stamp(location: bytes, prefix: bytes = b"") -> bytes:
    """A digest that changes with a file, or with any file in a folder.

    Release 0.6.0 has recorded this for each input, with paths that lack the `prefix`.
    """
    paths = [os.path.join(top, name) for top, _, names in os.walk(location) for name in names]
    digest = hashlib.sha256()
    for path in sorted([location, *paths]):
        with suppress(OSError):  # it is gone, which also shows in the digest
            status = os.stat(path)
            digest.update(
                repr((path.removeprefix(prefix), status.st_size, status.st_mtime_ns)).encode()
            )
    return digest.digest()


class RunPathFinder:
    """Finds the paths that the runs of one command name. `argv` has the placeholders."""

    def __init__(self, argv: Sequence[str], scope: Scope) -> None:
        self._scope = scope
        self._fixed = set(_split_words(argv, {}))
        # A missing file counts too, since the job before this one may make it.
        paths = _add_targets(map(self._locate, self._fixed))
        files = [x for x in paths if os.path.isfile(x) or not os.path.lexists(x)]
        code = [x for x in files if has_source_suffix(os.fsdecode(x)) or os.access(x, os.X_OK)]
        self._data = sorted(set(files) - set(code))
        self._languages = {os.path.splitext(x)[1] for x in code} - {b""}
        self._code = {scope.to_relative(x) for x in code if is_within(x, scope.root)}
        self._reads_number = any(_NUMBER_VARIABLE.encode() in _read_head(path) for path in code)

    def _locate(self, word: str) -> bytes:
        return os.path.normpath(os.path.join(self._scope.working_folder, os.fsencode(word)))

    def _is_included(self, location: bytes) -> bool:
        return any(is_within(location, x) for x in self._scope.list_paths(ExtraKind.INCLUDE))

    def list_data(self) -> list[bytes]:
        """The project's files that the command names for all inputs, apart from its code."""
        return [self._scope.to_relative(x) for x in self._data if is_within(x, self._scope.root)]

    def is_code(self, path: bytes) -> bool:
        """Whether the command names a project's file as code, or names others of its language."""
        return path in self._code or os.path.splitext(path)[1] in self._languages

    def identify(self, argv: Sequence[str], variables: Mapping[str, str]) -> bytes:
        """The digest of a filled command. An input's number counts only if the command uses it."""
        uses_number = self._reads_number or any(_NUMBER_VARIABLE in word for word in argv)
        values = sorted(x for x in variables.items() if uses_number or x[0] != _NUMBER_VARIABLE)
        return hashlib.sha256(ascii((list(argv), values)).encode()).digest()

    def list_names(self, argv: Sequence[str], variables: Mapping[str, str]) -> list[bytes]:
        """The absolute paths that one input adds to the command, or has in its columns."""
        words = set(_split_words(argv, variables)) - self._fixed
        words |= {value for name, value in variables.items() if _OWN_VALUE.fullmatch(name)}
        locations = _add_targets(self._locate(word) for word in words if word)
        return sorted(x for x in locations if not is_within(self._scope.working_folder, x))

    def plan(
        self, argv: Sequence[str], variables: Mapping[str, str], sent: Collection[bytes]
    ) -> RunPlan:
        """`sent` are the project's paths that the run gets."""
        scope = self._scope
        own = self.list_names(argv, variables)
        whole_input = self._locate(variables.get("ECONODE_INPUT", ""))
        stamps = {
            path: stamp(path)
            for path in (*own, *self._data)
            if not (is_within(path, scope.root) and scope.to_relative(path) in sent)
            if os.path.isfile(path)
            or (os.path.isdir(path) and (path == whole_input or self._is_included(path)))
        }
        names = [scope.to_relative(path) for path in own if is_within(path, scope.root)]
        return RunPlan(self.identify(argv, variables), names, stamps)


def _add_targets(locations: Iterable[bytes]) -> set[bytes]:
    """Some paths, and those to which links take them."""
    paths = {path for path in locations if b"\0" not in path}
    return paths | {os.path.realpath(path) for path in paths if os.path.exists(path)}


def _split_words(argv: Sequence[str], variables: Mapping[str, str]) -> Iterator[str]:
    """Each argument, and its parts as an option or a script has them. Variables are filled in."""
    for word in argv:
        parts = _SEPARATORS.split(re.sub(r"""['"]""", "", word))
        for part in (word, word.partition("=")[2], *parts):
            yield _REFERENCE.sub(lambda found: variables.get(found[1], found[0]), part)


def _read_head(location: bytes) -> bytes:
    with suppress(OSError), open(location, "rb") as file:
        return file.read(_SCRIPT_BYTES_MAX)
    return b""


def make_record(
    job: str, plan: RunPlan, report: DeliveryReport, root: bytes, has_succeeded: bool
) -> SweepRunRecord:
    """The record of a run whose delivery has this `report`."""
    entries = (*report.applied, *report.rewritten, *(held.entry for held in report.held))
    results = [entry for entry in entries if entry.kind is not EntryKind.FOLDER]
    written = {os.path.join(root, entry.path) for entry in results}
    stamps = {
        path: value
        for path, value in plan.stamps.items()
        if not any(is_within(result, path) for result in written)
    }
    plan = RunPlan(plan.command, plan.names, stamps)
    return SweepRunRecord(job, plan, results, has_succeeded, report.appended)


class Audit:
    """Compares the runs that began from one `start` with the project as it is now.

    `records` are all of the command's. `written` are the results of its other jobs that have none.
    """

    def __init__(
        self,
        present: "Present",
        start: SweepStart,
        records: Collection[SweepRunRecord],
        written: set[bytes],
    ) -> None:
        self._present = present
        self._start = start
        self._writers = Counter(entry.path for record in records for entry in record.results)
        self._added = defaultdict[bytes, set[bytes]](set)
        for path, lines in (each for record in records for each in record.appended.items()):
            self._added[path].update(lines)
        results = self._writers.keys()
        self.changed = {
            path
            for path in list_changed(start.listing, present.listing) - results - written
            if not present.is_held(path, start.listing.get(path, b""))
        }
        """The paths that differ, and that no run of this command has written."""
        self._changed_below = defaultdict[bytes, set[bytes]](set)
        for path in self.changed:
            for name in (path, *list_parents(path)):
                self._changed_below[name].add(path)
        # The runs have succeeded without a new file, such as one that a failed input lacked.
        self._changed_data = self.changed.intersection(start.data, start.listing)
        named = self.list_changed_in(name for record in records for name in record.plan.names)
        self._of_any_run = self.changed.intersection(start.written) - named

    def list_changed_in(self, names: Iterable[bytes]) -> set[bytes]:
        return set[bytes]().union(*(self._changed_below.get(name, ()) for name in names))

    def list_causes(self, record: SweepRunRecord) -> set[bytes]:
        """The named files and the results of a run that are no longer as it found or left them."""
        causes = self.list_changed_in(record.plan.names) | self._changed_data
        causes |= {path for path, value in record.plan.stamps.items() if stamp(path) != value}
        causes |= set() if record.results else self._of_any_run
        return causes | {x.path for x in record.results if not self._is_kept(x, record)}

    def _is_kept(self, result: ManifestEntry, record: SweepRunRecord) -> bool:
        present, path = self._present, result.path
        if present.read_version(path) == _shorten(result) or present.is_held(
            path, _shorten(result)
        ):
            return True
        if path in record.plan.names and self._writers[path] == 1:  # it is the run's input, too
            return False
        if lines := record.appended.get(path):  # a shared table may have been sorted since
            return present.find_lines(path, self._added[path]).issuperset(lines)
        return present.extends(result)  # other runs may have added to what this one began


class Present:
    """A project as it is now. Methods raise Problem or OSError."""

    def __init__(self, project: Project, scope: Scope) -> None:
        self._project = project
        self._scope = scope
        self._tree = LocalTree(project, {})
        self._lines: dict[bytes, set[bytes]] = {}
        results = HeldResults(project)
        self.held = {
            (held.entry.path, _shorten(held.entry))
            for held in results.list_all()
            if held.counts and results.is_own(held) and results.exists(held)
        }

    @cached_property
    def listing(self) -> Listing:
        with self._project.history.lock_folder():
            return list_versions(scan_project(self._project, self._scope).entries.values())

    def read_version(self, path: bytes) -> bytes:
        """A result may lie at a path that stays at home, and so is in no listing."""
        return self.listing.get(path) or _shorten(self._tree.read(path))

    def is_held(self, path: bytes, version: bytes) -> bool:
        return (path, version) in self.held

    def list_held(self, record: SweepRunRecord) -> list[bytes]:
        return [x.path for x in record.results if self.is_held(x.path, _shorten(x))]

    def find_lines(self, path: bytes, wanted: set[bytes]) -> set[bytes]:
        """The `wanted` digests whose lines a file has. They must be the same in each call."""
        if path not in self._lines:
            self._lines[path] = set()
            with suppress(OSError), open(self._tree.locate(path), "rb") as file:
                self._lines[path] = wanted.intersection(map(appending.digest_line, file))
        return self._lines[path]

    def extends(self, result: ManifestEntry) -> bool:
        """Whether lines were added to a result since."""
        with suppress(OSError):
            return appending.extends(self._tree.locate(result.path), result)
        return False
