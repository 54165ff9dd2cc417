"""Lists the files that go to a seller, and says why each of the others stays."""

import hashlib
import os
import stat
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import cached_property
from itertools import chain
from typing import NamedTuple, Protocol

from msgspec.structs import replace

from econode.errors import Error
from econode.exec.folders.chunking import Stamp, make_stamp
from econode.exec.folders.history import EMPTY_TOPIC
from econode.exec.folders.project import SECRET_SEARCH_BYTES, Project, may_be_in_use
from econode.exec.folders.scope import (
    WHOLE_IMAGE,
    Extra,
    ExtraKind,
    Scope,
    check_root,
    holds_home,
    is_within,
)
from econode.exec.formats import manifest
from econode.exec.formats.manifest import EntryKind, ManifestEntry, list_parents
from econode.problem import Problem
from econode.project.environment_secrets import SecretFinding
from econode.project.file_kinds import has_source_suffix
from econode.project.filtering import (
    RESULTS_FOLDER,
    Omission,
    is_environment,
    is_key_file,
    judge_name,
)
from econode.project.ignoring import IGNORE_FILE, IgnoreRules, IgnoreVerdict, load_ignore_rules
from econode.project.image_files import is_image_file, is_image_layout
from econode.project.languages import (
    FOLDER_NAMES,
    Language,
    find_by_folder,
    find_workspace_packages,
    find_yarn_lock,
)
from econode.project.repository import TrackedPaths

_PASSES_MAX = 3
_NEVER_LINKED = (Omission.SECRET, Omission.VERSION_CONTROL)
_UNASKED = (Omission.SECRET,)
"""Omissions that the user has neither chosen, nor is told of in another way."""

MakeMeter = Callable[[int], Callable[[int], None]]
"""Gets the bytes that are about to be read. Returns a function that gets the size of each part."""
VetSizes = Callable[[dict[bytes, int]], None]
"""Gets the size of each file that is about to be read, and may raise Problem."""


def show_nothing(_: int) -> Callable[[int], None]:
    return lambda _: None


@dataclass
class Scan:
    """Paths are relative to the project's root; those of included files outside it are absolute."""

    began_ns: int = field(default_factory=time.time_ns)
    entries: dict[bytes, ManifestEntry] = field(default_factory=dict)
    included: dict[bytes, ManifestEntry] = field(default_factory=dict)
    left: dict[bytes, Omission] = field(default_factory=dict)
    wanted: dict[bytes, Extra] = field(default_factory=dict)
    """The consent that would send a path which is left."""
    missed: set[bytes] = field(default_factory=set)
    """The paths that are left although a run is likely to need them: source or tracked files."""
    links: dict[bytes, bytes] = field(default_factory=dict)
    """The real targets of the links that were followed. The seller gets their content instead."""
    dependencies: list[bytes] = field(default_factory=list)
    """The folders of installed packages that go. Nothing in them comes back."""
    results_folders: list[bytes] = field(default_factory=list)

    def list_included(self) -> list[ManifestEntry]:
        """The included entries for a manifest, whose paths are relative to `/`."""
        return [replace(entry, path=path[1:]) for path, entry in self.included.items()]


class ListedFolder(NamedTuple):
    """A folder that is being listed, and what its entries inherit."""

    prefix: bytes
    ignore_rules: IgnoreRules
    trees: tuple[bytes, ...]
    """The real paths of the root and of each link's target on the way here."""
    shows_hidden: bool = False
    restriction: Omission | None = None
    """Why the folder would stay if it had no tracked or delivered entries. Only those go."""
    extra: Extra | None = None
    """The consent that the folder's entries lack."""
    language: Language | None = None
    """Set within a folder of installed packages, which goes whole but for files of credentials."""


class ScannedFile(NamedTuple):
    """A regular file whose name may go. Its entry belongs into `entries`."""

    entries: dict[bytes, ManifestEntry]
    path: bytes
    location: bytes
    status: os.stat_result
    is_forced: bool
    has_doubtful_name: bool
    may_be_image: bool
    """Whether it would need a consent if it were a container image."""


class Recipient(Protocol):
    """Takes the new files that may go, while the scan reads them."""

    def add_chunk(self, key: bytes, chunk: bytes) -> bool:
        """Returns whether the chunk was taken."""

    def end_file(self, entry: ManifestEntry | None) -> None:
        """Follows a file's chunks, or none. A file that is not in the project has no `entry`."""


def scan_project(
    project: Project,
    scope: Scope,
    make_meter: MakeMeter = show_nothing,
    recipient: Recipient | None = None,
    vet_sizes: VetSizes = lambda _: None,
) -> Scan:
    """List and hash the files to send. Raises Problem.

    A file that is moved during a pass may be in neither of its folders when they are listed. So
    the pass is repeated if a folder has changed. Most files are in the index by then.
    """
    for _ in range(_PASSES_MAX):
        scanner = Scanner(project, scope, recipient)
        scanner.list_all()
        vet_sizes(scanner.map_unread_sizes())
        scan = scanner.read_all(make_meter)
        project.save_index(scan.entries, scan.included, scan.left)
        if scanner.vanished is None and not scanner.has_changed_folder():
            return scan
    if scanner.vanished is None:  # a program keeps adding files, as to a folder of logs
        return scan
    name = os.fsdecode(scanner.vanished)
    detail = f"files kept vanishing while the folder was read {_PASSES_MAX} times, such as {name}"
    remedy = f"wait for the program that moves or deletes them, or name them in {IGNORE_FILE}"
    raise Problem("unreadable", detail, remedy=remedy)


@contextmanager
def _explain_errors() -> Iterator[None]:
    try:
        yield
    except Error as error:
        raise Problem(error.type, error.detail, remedy=error.remedy) from None
    except OSError as error:
        detail = f"{os.fsdecode(error.filename or 'a file')} cannot be read: {error.strerror}"
        raise Problem("unreadable", detail, remedy=f"name it in {IGNORE_FILE}") from None


class Scanner:
    """One pass over a scope. All is listed before any file is read, so that the total is known."""

    def __init__(self, project: Project, scope: Scope, recipient: Recipient | None = None) -> None:
        self._project = project
        self._recipient = recipient
        self._scope = scope
        self._unread: list[ScannedFile] = []
        self._in_use: list[tuple[ScannedFile, Stamp]] = []
        self._scan = Scan()
        self._tracked = TrackedPaths()
        self._includes = scope.list_paths(ExtraKind.INCLUDE)
        # An image's own layers hold all that its flattened tree leaves out. A name may have a tag.
        names = scope.list_paths(ExtraKind.IMAGE)
        tagless = (y for x in names for y in (x.partition(b":")[0], x.rpartition(b":")[0]))
        self._used_images = {*names, *tagless}
        self._own_outputs = {(status.st_dev, status.st_ino) for status in map(os.fstat, (1, 2))}
        self._waiting: list[ListedFolder] = []
        self._entries = self._scan.entries
        self._prefix = project.prefix
        self._folder_times: dict[bytes, int] = {}
        self.vanished: bytes | None = None
        """A path that was listed, and was gone when its turn came."""

    def has_changed_folder(self) -> bool:
        """Whether a folder has gained or lost a name since it was listed."""
        try:
            return any(os.stat(path).st_mtime_ns != ns for path, ns in self._folder_times.items())
        except OSError:
            return True

    def list_all(self) -> None:
        scope = self._scope
        check_root(scope.root)
        with _explain_errors():
            self._waiting.append(ListedFolder(b"", load_ignore_rules(scope.root), (scope.root,)))
            self._visit_waiting()
            working_folder = scope.to_relative(scope.working_folder)
            self._add_folders([working_folder, *list_parents(working_folder)])
            self._entries = self._scan.included
            self._prefix = b""
            for path in scope.list_outside_includes():
                self._visit_include(path)

    def map_unread_sizes(self) -> dict[bytes, int]:
        return {file.path: file.status.st_size for file in self._unread}

    def read_all(self, make_meter: MakeMeter) -> Scan:
        new = (x for x in self._unread if not self._project.is_indexed(x.path, x.status))
        on_read = make_meter(sum(file.status.st_size for file in new))
        with _explain_errors():
            for file in chain(self._unread, self._list_changed()):
                try:
                    self._read(file, on_read)
                except FileNotFoundError:
                    self.vanished = file.path
        for path, omission in self._scan.left.items():
            if omission in _UNASKED and self._is_needed(os.path.join(self._scope.root, path)):
                self._scan.missed.add(path)
        return self._scan

    def _read(self, file: ScannedFile, on_read: Callable[[int], None]) -> None:
        status = os.lstat(file.location)  # the listing may be minutes old
        if not stat.S_ISREG(status.st_mode):
            self._scan.left[file.path] = Omission.SPECIAL
            return
        entry, finding = self._examine(file, status, on_read)
        if (
            finding.is_image
            and file.may_be_image
            and self._holds_back_image(file.path, file.location)
        ):
            self._scan.left[file.path] = Omission.OTHER_IMAGE
            return
        match = identify_match(file, finding)
        if file.is_forced or not (finding.has_key or match) or match in self._scope.extras:
            file.entries[file.path] = entry
            return
        self._scan.left[file.path] = Omission.SECRET
        if match and file.location in self._tracked:
            self._scan.wanted[file.path] = match

    def _examine(
        self, file: ScannedFile, status: os.stat_result, on_read: Callable[[int], None]
    ) -> tuple[ManifestEntry, SecretFinding]:
        if (recipient := self._recipient) is None or file.has_doubtful_name:
            return self._project.read_file(file.path, file.location, status, on_read)
        if may_be_in_use(status) and not self._project.is_indexed(file.path, status):
            self._in_use.append((file, make_stamp(status)))
        read = self._project.read_file(
            file.path, file.location, status, on_read, recipient.add_chunk
        )
        recipient.end_file(read[0] if file.entries is self._scan.entries else None)
        return read

    def _list_changed(self) -> Iterator[ScannedFile]:
        """Drop and yield the files that have changed since the recipient got them.

        No upload reads those again, and a database's files must be of nearly one moment.
        """
        for file, stamp in self._in_use[:]:
            with suppress(FileNotFoundError):
                if make_stamp(os.lstat(file.location)) == stamp:
                    continue
            file.entries.pop(file.path, None)
            yield file

    def _is_needed(self, location: bytes) -> bool:
        below = (name for _, _, names in os.walk(location) for name in names)
        is_source = any(has_source_suffix(os.fsdecode(x)) for x in chain([location], below))
        return is_source or location in self._tracked

    def _add_folders(self, paths: list[bytes]) -> None:
        self._entries.update(
            (path, ManifestEntry(path, EntryKind.FOLDER)) for path in paths if path
        )

    def _visit_include(self, path: bytes) -> None:
        parent, name = os.path.split(path)
        trees = () if os.path.islink(path) else (os.path.realpath(path),)
        self._add_folders(list_parents(path))
        self._visit(ListedFolder(os.path.join(parent, b""), load_ignore_rules(parent), trees), name)
        self._visit_waiting()

    def _visit_waiting(self) -> None:
        while self._waiting:
            folder = self._waiting.pop()
            for name in self._add_plain_files(folder, self._list_names(folder)):
                try:
                    self._visit(folder, name)
                except FileNotFoundError:  # `has_changed_folder` tells of it; it may be ignored
                    continue

    def _list_names(self, folder: ListedFolder) -> list[bytes]:
        location = self._prefix + folder.prefix
        try:
            self._folder_times[location] = os.stat(location).st_mtime_ns
            names = os.listdir(location)
        except FileNotFoundError:
            self.vanished = folder.prefix
            return []
        if len(self._entries) + len(self._unread) + len(names) > manifest.ENTRIES_MAX:
            detail = f"the folder has more than {manifest.ENTRIES_MAX:,} files"
            raise Problem("too-large", detail, remedy=f"name some in {IGNORE_FILE}")
        return names

    def _add_plain_files(self, folder: ListedFolder, names: list[bytes]) -> list[bytes]:
        """Add the unchanged ordinary files by a short way, and return the other names."""
        rules = folder.ignore_rules
        if not (names and self._project.has_index) or folder.restriction or rules.is_folder_ignored:
            return names
        others = []
        descriptor = os.open(self._prefix + folder.prefix, os.O_RDONLY)
        try:
            for name in names:
                path = folder.prefix + name
                status = os.lstat(name, dir_fd=descriptor)
                entry = self._project.find_plain(path, status)
                if (
                    rules.patterns
                    and rules.judge(self._prefix + path, False) is IgnoreVerdict.IGNORED
                ):
                    entry = None
                if self._used_images and self._prefix + path in self._used_images:
                    entry = None
                if entry is None or (status.st_dev, status.st_ino) in self._own_outputs:
                    others.append(name)
                else:
                    self._entries[path] = entry
        except OSError:  # the long way names the file, or skips it if it is gone
            return names
        finally:
            os.close(descriptor)
        return others

    def _visit(self, folder: ListedFolder, name: bytes) -> None:
        path = folder.prefix + name
        location = self._prefix + path
        status = os.lstat(location)
        verdict = folder.ignore_rules.judge(location, stat.S_ISDIR(status.st_mode))
        is_forced = verdict is IgnoreVerdict.FORCED
        omission = judge_name(name)
        if omission is Omission.GENERATED:
            if name == RESULTS_FOLDER.encode():
                self._scan.results_folders.append(location)
            return
        if verdict is IgnoreVerdict.IGNORED:
            self._scan.left[path] = Omission.IGNORED
            return
        if folder.language is not None:
            self._visit_installed(folder, path, status, omission, is_forced)
            return
        language = name in FOLDER_NAMES and not is_forced and find_by_folder(path)
        if language and stat.S_ISDIR(status.st_mode) and not folder.restriction:
            self._visit_dependencies(folder._replace(language=language), path, status)
            return
        if omission or folder.restriction:
            excepted = self._find_exception(folder, path, omission, is_forced)
            if excepted is None:
                return
            folder = excepted
        if omission := self._add(folder, path, location, status, is_forced):
            self._scan.left[path] = omission

    def _add(
        self,
        folder: ListedFolder,
        path: bytes,
        location: bytes,
        status: os.stat_result,
        is_forced: bool,
    ) -> Omission | None:
        """Add a path whose name may go, or return why its kind or its content must stay."""
        if location in self._used_images:
            return Omission.IMAGE
        _check_length(path)
        may_be_image = not is_forced and location not in self._includes
        if may_be_image and not self._reads_whole(status) and _is_image(location, status):
            if self._holds_back_image(path, location):
                return Omission.OTHER_IMAGE
            folder = folder._replace(extra=Extra(ExtraKind.IMAGE, location + WHOLE_IMAGE))
        if stat.S_ISREG(status.st_mode):
            if (status.st_dev, status.st_ino) in self._own_outputs:
                return Omission.OWN_OUTPUT
            # Source code is judged by its content alone.
            is_doubtful = folder.restriction is Omission.SECRET
            is_doubtful = is_doubtful and not has_source_suffix(os.fsdecode(path))
            file = self._entries, path, location, status, is_forced, is_doubtful, may_be_image
            self._add_file(folder, ScannedFile(*file))
            return None
        if stat.S_ISLNK(status.st_mode):
            return self._add_link(folder, path)
        if not stat.S_ISDIR(status.st_mode):
            return Omission.SPECIAL
        if is_environment(location):
            return Omission.ENVIRONMENT
        self._entries[path] = ManifestEntry(path, EntryKind.FOLDER)
        ignore_rules = folder.ignore_rules.enter(self._prefix + path)
        self._waiting.append(folder._replace(prefix=path + b"/", ignore_rules=ignore_rules))
        return None

    def _reads_whole(self, status: os.stat_result) -> bool:
        """Whether the search for secrets will read all of a file, which spares a look now."""
        return stat.S_ISREG(status.st_mode) and status.st_size <= SECRET_SEARCH_BYTES

    def _holds_back_image(self, path: bytes, location: bytes) -> bool:
        extra = Extra(ExtraKind.IMAGE, location + WHOLE_IMAGE)
        if self._has_consent(path, extra):
            return False
        self._scan.wanted[path] = extra
        return True

    def _add_file(self, folder: ListedFolder, file: ScannedFile) -> None:
        self._unread.append(file)

    def _has_consent(self, path: bytes, extra: Extra) -> bool:
        return extra in self._scope.extras

    # --- installed packages -----------------------------------------------------------------------

    def _visit_dependencies(
        self, folder: ListedFolder, path: bytes, status: os.stat_result
    ) -> None:
        location = self._prefix + path
        extra = Extra(ExtraKind.DEPENDENCIES, find_workspace_packages(location, self._scope.root))
        covering = (location, extra.path, find_yarn_lock(location))
        if any(map(self._scope.allows_dependencies, covering)) or self._has_consent(path, extra):
            self._scan.dependencies.append(path)
            self._add(folder._replace(extra=extra), path, location, status, is_forced=True)
        else:
            self._scan.left[path] = Omission.ENVIRONMENT
            self._scan.wanted[path] = extra

    def _visit_installed(
        self,
        folder: ListedFolder,
        path: bytes,
        status: os.stat_result,
        omission: Omission | None,
        is_forced: bool,
    ) -> None:
        """Published packages are full of sample keys and telling names, so neither counts here."""
        name = os.path.basename(path)
        if omission is Omission.SECRET and not (name.startswith(b".") and not is_forced):
            omission = None
        if omission not in (Omission.SECRET, Omission.VERSION_CONTROL):
            omission = self._add(folder, path, self._prefix + path, status, is_forced=True)
        if omission:
            self._scan.left[path] = omission

    # --- names that stay by default ---------------------------------------------------------------

    def _find_exception(
        self, folder: ListedFolder, path: bytes, omission: Omission | None, is_forced: bool
    ) -> ListedFolder | None:
        """What a path inherits if it goes despite its name. If it stays, that is recorded."""
        location = self._prefix + path
        if omission in (None, Omission.HIDDEN) and folder.restriction:
            omission = folder.restriction
        assert omission is not None
        is_named = is_forced or location == self._scope.working_folder
        if is_named:
            return folder._replace(restriction=None)
        if omission is Omission.HIDDEN:
            return self._judge_hidden(folder, path)
        if omission is Omission.SECRET and location in self._tracked:
            is_source = os.path.isdir(location) or has_source_suffix(os.fsdecode(path))
            if is_source or not is_key_file(os.path.basename(path)):
                return folder._replace(restriction=omission)
        elif omission is Omission.EDITOR and self._is_known(path):
            return folder._replace(restriction=folder.restriction or omission)
        if is_within(self._scope.working_folder, location):
            return folder._replace(restriction=omission)
        self._scan.left[path] = omission
        return None

    def _judge_hidden(self, folder: ListedFolder, path: bytes) -> ListedFolder | None:
        location = self._prefix + path
        opened = folder._replace(shows_hidden=True, restriction=None)
        if folder.shows_hidden or path in self._delivered or is_within(location, *self._includes):
            return opened
        # An earlier no to these hidden files must hold, so only a typed lock file opens them.
        if find_yarn_lock(location) in self._includes:
            return opened
        is_known = self._is_known(path)
        if is_known and not os.path.isdir(location):
            return opened
        extra = Extra(ExtraKind.HIDDEN, location)
        if folder.restriction and folder.extra and folder.extra.kind is ExtraKind.HIDDEN:
            extra = folder.extra  # one answer covers all of a hidden folder
        if is_known and extra not in self._scope.extras:
            return folder._replace(restriction=Omission.HIDDEN, extra=extra)
        if is_environment(location):
            self._scan.left[path] = Omission.ENVIRONMENT
            return None
        if self._has_consent(path, extra):
            return opened._replace(extra=extra)
        self._scan.left[path] = Omission.HIDDEN
        self._scan.wanted[path] = extra
        return None

    def _is_known(self, path: bytes) -> bool:
        """Whether a path is or contains something that is tracked, delivered or named."""
        location = self._prefix + path
        if path in self._delivered or path in self._delivered_parents:
            return True
        if path in self._came_empty and (os.path.isdir(location) or not os.lstat(location).st_size):
            return True
        named_paths = (self._scope.working_folder, *self._includes)
        return any(is_within(named, location) for named in named_paths) or location in self._tracked

    @cached_property
    def _delivered(self) -> set[bytes]:
        """The hidden paths that runs have delivered."""
        delivered = self._project.history.read("delivered").items()
        return {path for path, fingerprint in delivered if fingerprint and b"/." in b"/" + path}

    @cached_property
    def _came_empty(self) -> set[bytes]:
        """A seller may make these unasked, so they open nothing that the user puts there."""
        paths = self._project.history.read(EMPTY_TOPIC)
        return {*paths, *(parent for path in paths for parent in list_parents(path))}

    @cached_property
    def _delivered_parents(self) -> set[bytes]:
        return {parent for path in self._delivered for parent in list_parents(path)}

    # --- links ------------------------------------------------------------------------------------

    def _add_link(self, folder: ListedFolder, path: bytes) -> Omission | None:
        location = self._prefix + path
        target = os.path.realpath(location)
        if content := self._find_link_content(folder, location, target):
            self._entries[path] = ManifestEntry(path, EntryKind.LINK, content)
            return None
        if not os.path.exists(target):
            return Omission.LINK
        is_cached = folder.language is not None and folder.language.is_cached(target)
        if omission := _judge_target(folder, location, target, is_cached):
            return omission
        extra = Extra(ExtraKind.LINK, target)
        if not is_cached:  # a linked package is the user's own work
            folder = folder._replace(language=None)
        if location not in self._includes and not is_cached:
            if not self._has_consent(path, extra):
                self._scan.wanted[path] = extra
                return Omission.LINK
            folder = folder._replace(extra=extra)
        self._scan.links[path] = target
        ignore_rules = folder.ignore_rules.follow_link(location, target)
        behind = folder._replace(trees=(*folder.trees, target), ignore_rules=ignore_rules)
        return self._add(behind, path, target, os.lstat(target), is_forced=is_cached)

    def _find_link_content(self, folder: ListedFolder, location: bytes, target: bytes) -> bytes:
        """The text with which a link reaches its target at the seller; empty if that stays."""
        if not folder.trees:
            return b""
        content = os.readlink(location)
        real_parent = os.path.realpath(os.path.dirname(location))
        next_step = os.path.normpath(os.path.join(real_parent, content))
        tree = folder.trees[-1]
        keeps_path = real_parent == os.path.dirname(location)
        # A link to another link of the same tree shares the fate of that one.
        if is_within(next_step, tree) and (keeps_path or not content.startswith(b"/")):
            return content
        if is_within(target, tree):
            return os.path.relpath(target, real_parent)
        for sent, real in self._sent_trees.items():
            if is_within(target, real):
                return sent + target[len(real) :]
        return b""

    @cached_property
    def _sent_trees(self) -> dict[bytes, bytes]:
        paths = (self._scope.root, *self._scope.list_outside_includes())
        return {path: os.path.realpath(path) for path in paths}


def _is_image(location: bytes, status: os.stat_result) -> bool:
    if stat.S_ISDIR(status.st_mode):
        return is_image_layout(location)
    return stat.S_ISREG(status.st_mode) and is_image_file(location)


def identify_match(file: ScannedFile, finding: SecretFinding) -> Extra | None:
    """The consent that a file needs for its weak matches. Raises OSError."""
    if finding.has_key or not (finding.weak_digest or file.has_doubtful_name):
        return None
    digest = finding.weak_digest
    if file.has_doubtful_name:  # any of its content may be the secret
        with open(file.location, "rb") as content:
            head = content.read(SECRET_SEARCH_BYTES)
        digest = hashlib.sha256(b"%d %b" % (file.status.st_size, head)).digest()
    return Extra(ExtraKind.MATCH, file.location + b"\0" + digest)


def _check_length(path: bytes) -> None:
    """Refuse a path that no manifest can hold. Without it, the run would see another project."""
    if not manifest.is_valid_path(path.removeprefix(b"/")):
        limits = f"{manifest.DEPTH_MAX} parts and {manifest.PATH_BYTES_MAX:,} bytes"
        detail = f"expected paths of at most {limits}, got {path.count(b'/') + 1} and {len(path):,}"
        where = os.fsdecode(path)[:100] + "…"
        raise Problem("too-large", detail, where=where, remedy=f"name its folder in {IGNORE_FILE}")


def _judge_target(
    folder: ListedFolder, location: bytes, target: bytes, is_cached: bool
) -> Omission | None:
    """Why no consent can send the target of the link at `location`.

    `is_cached` means that the target is in a package cache. A package's name does not mark it as
    a secret: R has a package called `credentials`.
    """
    if holds_home(target) or any(is_within(tree, target) for tree in folder.trees):
        return Omission.ENDLESS_LINK
    is_folder = os.path.isdir(target)
    verdicts = (
        folder.ignore_rules.judge(location, is_folder),
        load_ignore_rules(os.path.dirname(target)).judge(target, is_folder),
    )
    if IgnoreVerdict.IGNORED in verdicts:
        return Omission.IGNORED
    own_names = os.path.relpath(target, os.path.commonpath([location, target])).split(b"/")
    if is_cached and os.path.isfile(target + b"/DESCRIPTION"):
        package = os.path.basename(target)
        own_names = [name for name in own_names if name != package or name.startswith(b".")]
    for omission in map(judge_name, own_names):
        if omission in _NEVER_LINKED:
            return omission
    return Omission.ENVIRONMENT if is_environment(target) else None
