"""Saves the files that a call wrote on a partner (a seller's machine) into the program's folder.

The files' names and contents are untrusted. Only new files of known kinds of data arrive, unless
the user has named their folder in `outputs`, or trusts the partner. Other files are set aside in a
separate results folder. No name may lead outside either folder.

A call is one run of a function that the user's program has submitted to an Executor. Its result
names a file by holding the file's path. The own machine is the buyer's, where the program runs.
"""

import filecmp
import os
import shutil
from contextlib import suppress
from functools import cache, partial
from pathlib import Path

from econode.errors import FunctionFailed
from econode.formats.file_list import InvalidFileList, check_name
from econode.functions.calls import FunctionCall, FunctionOutcome
from econode.functions.capture.offer_listing import read_entry
from econode.functions.capture.offer_rules import OfferRules
from econode.functions.progress import Warner
from econode.functions.results.notes import CallNotes
from econode.project.file_kinds import Classifier, FileKind, has_source_suffix, list_settings
from econode.project.file_sets import FileSets, remove_journal_suffix
from econode.project.filtering import is_version_control, judge_name
from econode.project.open_files import find_open_for_writing
from econode.project.policy import FileChange, HoldReason, Rights, VersionOrigin, judge
from econode.project.repository import TrackedPaths
from econode.project.saved_models import ModelFinder
from econode.project.writing import ReplacedFiles, make_partial_path, move_file
from econode.runtime import failures
from econode.runtime.surroundings import READ

Content = bytes | Path | None
"""A file's bytes, or the path of its downloaded copy; None if it was too large to be sent."""

_DEPTH_MAX = 32
_PATH_CHARS_MAX = 512
_TOO_MANY_FILES = "writes more files than can travel with one call"
_CHANGED_LOCALLY_REASON = "has also changed on this machine"
_MIGHT_BE_CODE_REASON = "a program might run as code, so only a trusted partner may change it"
_UNKNOWN_KIND_REASON = "is not a known kind of data there (`outputs` names folders for such files)"
_OPEN_REASON = "a program on this machine has open for writing"
_BROKEN_SET_REASON = "belongs together with a file that cannot arrive"


def list_written(outcome: FunctionOutcome, notes: CallNotes) -> dict[str, Content]:
    """Return the contents of the files and folders that a call wrote, keyed by the relative paths
    that its reply gives."""
    names = [name for name, _ in notes.attached]
    return {**dict(notes.left), **dict(zip(names, outcome.files, strict=False))}


def find_outdated(call: FunctionCall, notes: CallNotes) -> str:
    """A file that a partner's run has read, and that has changed on this machine meanwhile."""
    listed = (name for name in notes.touched if name in call.reads.listing)
    return next((name for name in listed if _has_changed(call, name)), "")


def has_content(path: Path, content: Content) -> bool:
    """Whether the file at `path` exists and holds `content`."""
    if content is None or not os.path.isfile(path):
        return False
    if isinstance(content, Path):
        return filecmp.cmp(path, content, shallow=False)
    return path.stat().st_size == len(content) and path.read_bytes() == content


def _has_tracked_settings(project: str, folder: str) -> bool:
    """Calls leave no record of their deliveries, so git tells which files are the user's."""
    tracked = TrackedPaths()
    paths = list_settings(project, folder)
    return any(os.fsencode(os.path.join(project, path)) in tracked for path in paths)


class FileSaver:
    """Saves the files that calls wrote, in the program's folder or else below `results`.

    If `redirects_returned` is True, the files that a result names always go below `results`,
    wherever the call ran. If `allows_writes` is False, no partner may write into the program's
    folder, so all its files go below `results`.
    """

    def __init__(
        self,
        results: Path,
        rules: OfferRules = OfferRules(),  # noqa: B008 (a tuple)
        *,
        redirects_returned: bool = False,
        allows_writes: bool = True,
    ) -> None:
        self._results = results
        self._rules = rules
        self._warn = Warner()
        self._redirects_returned = redirects_returned
        self._allows_writes = allows_writes
        self._returned: set[Path] = set()
        self._backups = ReplacedFiles()
        self._has_users_settings = cache(_has_tracked_settings)

    def find_refusal(
        self, call: FunctionCall, outcome: FunctionOutcome, notes: CallNotes, is_trusted: bool
    ) -> str:
        """Return why one of a call's changes cannot be applied to the folder; empty if all can."""
        written = list_written(outcome, notes)
        if None in written.values():
            return _TOO_MANY_FILES
        for name, reason in self._list_refusals(call, notes, written, is_trusted).items():
            verb = "writes" if name in written else "deletes"
            return f"{verb} {name[:200]!r}, which {reason}"
        return ""

    def _list_refusals(
        self, call: FunctionCall, notes: CallNotes, written: dict[str, Content], is_trusted: bool
    ) -> dict[str, str]:
        """The reason for each change that cannot be applied. Causes precede their consequences."""
        if not (written or notes.removed):
            return {}
        reasons = {}
        for name, content in written.items():
            goes_to_results = self._redirects_returned and isinstance(content, Path)
            if content is not None and not goes_to_results:
                reasons[name] = self._find_write_refusal(call, notes, name, content, is_trusted)
        for name in notes.removed:
            reasons[name] = self._find_removal_refusal(call, name, is_trusted)
        refusals = {name: reason for name, reason in reasons.items() if reason}
        valid_names = {name for name in reasons if not self._find_path_refusal(call, name)}
        _refuse_open_and_broken_sets(call, valid_names, refusals)
        return refusals

    def deliver(
        self, call: FunctionCall, outcome: FunctionOutcome, notes: CallNotes, is_trusted: bool
    ) -> list[Path]:
        """Save a call's files. Returns the local paths of the files that its result names.

        Raises FunctionFailed unless each file has arrived or is set aside.
        """
        written = list_written(outcome, notes)
        transferred = {name: content for name, content in written.items() if content is not None}
        if len(transferred) < len(written):
            failure = FunctionFailed(f"{call.program.name} {_TOO_MANY_FILES}, so none was saved")
            failure.remedy = "write fewer files in each call, or leave out `local=0`"
            raise failure
        results_folder = self._results / os.urandom(6).hex()
        arrived: dict[str, Path] = {}
        refusals = self._list_refusals(call, notes, written, is_trusted)
        for name, content in transferred.items():
            description = f"{call.program.name} wrote {name[:200]!r}"
            try:
                if self._redirects_returned and isinstance(content, Path):
                    arrived[name] = _write(results_folder / _to_safe_path(name), content)
                    continue
                reason = refusals.get(name) or self._try_write(
                    call, notes, name, content, is_trusted
                )
                if not reason:
                    arrived[name] = Path(name)
                else:
                    arrived[name] = _set_aside(results_folder, name, content)
                    self._warn(
                        f"{description}, which {reason}; such files go below {self._results}",
                        "kept",
                    )
            except (InvalidFileList, OSError) as error:
                raise FunctionFailed(f"{description}, which cannot be saved: {error}") from None
        for name in sorted(notes.removed, reverse=True):  # a folder's content goes first
            if reason := refusals.get(name) or self._try_remove(call, name, is_trusted):
                self._warn(f"{call.program.name} deleted {name[:200]!r}, which {reason}", "deleted")
        folder = call.context.folder
        return [
            Path(folder if is_absolute else "", arrived[name])
            for name, is_absolute in notes.attached
        ]

    def collect_local(
        self, call: FunctionCall, outcome: FunctionOutcome, notes: CallNotes
    ) -> list[Path]:
        """Return the paths of the files that a call's result names, for a call that ran on the own
        machine and so wrote them in place. Warns if several calls return the same file."""
        for path in self._returned.intersection(outcome.files):
            self._warn(
                f"several calls of {call.program.name} write and return {path.name!r}; as in any"
                " process pool they share one folder, so give each file a name of its own",
                "same name",
            )
        self._returned.update(outcome.files)
        if self._redirects_returned:
            results_folder = self._results / os.urandom(6).hex()
            pairs = zip(notes.attached, outcome.files, strict=True)
            sources = {name: path for (name, _), path in pairs}
            copies = {name: _write(results_folder / name, path) for name, path in sources.items()}
            return [copies[name] for name, _ in notes.attached]
        pairs = zip(notes.attached, outcome.files, strict=True)
        return [path if is_absolute else Path(name) for (name, is_absolute), path in pairs]

    def _try_write(
        self,
        call: FunctionCall,
        notes: CallNotes,
        name: str,
        content: bytes | Path,
        is_trusted: bool,
    ) -> str:
        """Write a file into the program's folder. Returns the reason if that is not allowed or
        fails, and an empty string on success."""
        path = Path(call.context.folder, name)
        exists = os.path.lexists(path)
        if reason := self._find_write_refusal(call, notes, name, content, is_trusted):
            return reason
        try:
            if name.endswith("/"):
                path.mkdir(parents=True, exist_ok=True)
            elif not has_content(path, content):
                if exists:
                    self._backups.back_up(path)
                _write(path, content, replaces=exists)
        except OSError as error:  # another call created the file first, or the folder is read-only
            return f"cannot be written here ({error.strerror or error})"
        return ""

    def _try_remove(self, call: FunctionCall, name: str, is_trusted: bool) -> str:
        """Delete a file or an empty folder. Returns the reason if that is not allowed or fails, and
        an empty string on success."""
        path = Path(call.context.folder, name)
        if reason := self._find_removal_refusal(call, name, is_trusted):
            return reason
        try:
            if name.endswith("/"):
                path.rmdir()
            else:
                self._backups.back_up(path)
                path.unlink()
        except OSError as error:
            return f"cannot be deleted here ({error.strerror or error})"
        return ""

    def _find_write_refusal(
        self,
        call: FunctionCall,
        notes: CallNotes,
        name: str,
        content: bytes | Path,
        is_trusted: bool,
    ) -> str:
        if reason := self._find_path_refusal(call, name):
            return reason
        path = Path(call.context.folder, name)
        is_folder = name.endswith("/")
        # The partner may have appended to a file that it lacked, and so has only a part of it.
        is_partial = (failures.UPDATE, name) in notes.failures or (READ, name) in notes.read
        is_present = os.path.isdir(path) if is_folder else has_content(path, content)
        if is_present:
            # Two calls that each add one to a counter in a file deliver equal files.
            is_stale = name in call.reads.sent and _has_changed(call, name)
            return _CHANGED_LOCALLY_REASON if is_stale else ""
        if os.path.lexists(path):
            if reason := self._find_change_refusal(call, name, "replace", is_trusted):
                return reason
            if is_partial or not (notes.watched or name in call.reads.sent):
                return "a partner may not replace without having seen it (see `files`)"
        elif name in call.reads.sent:
            return _CHANGED_LOCALLY_REASON
        kind = self._classify(call, name, None if is_folder else content)
        return self._apply_policy(FileChange(kind, VersionOrigin.ABSENT), path, is_trusted)

    def _classify(self, call: FunctionCall, name: str, content: bytes | Path | None) -> FileKind:
        folder = call.context.folder
        classifier = Classifier(folder, "", partial(self._has_users_settings, folder))
        return classifier.classify(name.removesuffix("/"), content)

    def _apply_policy(self, change: FileChange, path: Path, is_trusted: bool) -> str:
        """Return why the seller's rights do not cover a change; empty if they do.

        Unlike a command, a call may not replace data by default: the user has not agreed to its
        seller, and a refused call runs on the own machine instead.
        """
        hold = judge(change, Rights(is_trusted, self._rules.is_output(str(path))))
        if hold is None:
            return ""
        if hold is HoldReason.USER_FILE:
            verb = "delete" if change.is_deletion else "replace"
            return f"a partner may not {verb} outside `outputs`"
        return _UNKNOWN_KIND_REASON if hold is HoldReason.UNKNOWN else _MIGHT_BE_CODE_REASON

    def _find_removal_refusal(self, call: FunctionCall, name: str, is_trusted: bool) -> str:
        if name.removesuffix("/") not in call.reads.listing:
            return "was not offered"
        return self._find_path_refusal(call, name) or self._find_change_refusal(
            call, name, "delete", is_trusted
        )

    def _find_change_refusal(
        self, call: FunctionCall, name: str, verb: str, is_trusted: bool
    ) -> str:
        """Return why an existing file may not be replaced or deleted; empty if it may."""
        path = Path(call.context.folder, name)
        is_folder = name.endswith("/")
        is_plain = not path.is_symlink() and (path.is_dir() if is_folder else path.is_file())
        if not os.path.lexists(path):
            return _CHANGED_LOCALLY_REASON
        if not (is_plain and os.access(path, os.R_OK | os.W_OK)):
            return "is read-only here, or no plain file"
        kind = self._classify(call, name, None if is_folder else path)
        is_source = kind is FileKind.CODE or has_source_suffix(name)
        change = FileChange(kind, VersionOrigin.USER, verb == "delete", is_source)
        if reason := self._apply_policy(change, path, is_trusted):
            return reason
        if not is_folder and _has_changed(call, name):
            return _CHANGED_LOCALLY_REASON
        if not is_trusted and judge_name(os.fsencode(path.name)):
            return f"looks private, so a partner may not {verb} it"
        return ""

    def _find_path_refusal(self, call: FunctionCall, name: str) -> str:
        """Return why no partner may change anything at this path; empty if one may."""
        try:
            path = Path(call.context.folder, _to_safe_path(name))
        except InvalidFileList:
            return "is no path within the folder"
        if not self._allows_writes:
            return "was not asked for"
        real = Path(os.path.realpath(path.parent), path.name)
        allowed = (call.context.folder, *self._rules.roots, *self._rules.outputs)
        if not any(real.parent.is_relative_to(os.path.realpath(root)) for root in allowed):
            return "would leave the folder by a link"
        if is_version_control(bytes(path)) or is_version_control(bytes(real)):
            return "belongs to version control"
        return ""


def _refuse_open_and_broken_sets(
    call: FunctionCall, names: set[str], refusals: dict[str, str]
) -> None:
    """Add the open files among a call's changes to `refusals`, and all of a set that has one."""
    prefix = os.fsencode(os.path.join(call.context.folder, ""))

    def exists(path: bytes) -> bool:
        return os.fsdecode(path) in names or os.path.lexists(prefix + path)

    sets = FileSets(exists)
    open_paths = find_open_for_writing([prefix + os.fsencode(name) for name in names])
    roots = {}
    for name in sorted(names):
        path = os.fsencode(name.removesuffix("/"))
        store = sets.find_store(path, name.endswith("/"))
        roots[name] = sets.find_set_folder(path, name.endswith("/")) or (store and store.root)
        companions = [os.fsdecode(file) for file in store.files] if store else []
        database = remove_journal_suffix(path)
        if prefix + path in open_paths:
            refusals.setdefault(name, _OPEN_REASON)
        elif os.fsdecode(database) not in names and database != path and exists(database):
            refusals.setdefault(name, "would rewrite a database, once that is opened")
        elif any(_is_unseen(call, other) for other in companions if other not in names):
            refusals.setdefault(name, "has a journal here that the partner has not seen")
    broken = {root for name, root in roots.items() if root and name in refusals}
    for name, root in roots.items():
        if root in broken:
            refusals.setdefault(name, _BROKEN_SET_REASON)
    files = [os.fsencode(name) for name in names if not name.endswith("/")]
    for model in ModelFinder(exists).find(files):
        if any(os.fsdecode(path) in refusals for path in model.members | model.neighbours):
            for path in sorted(model.members):
                refusals.setdefault(os.fsdecode(path), _BROKEN_SET_REASON)


def _is_unseen(call: FunctionCall, name: str) -> bool:
    """Whether a file exists here in a version that was not offered to the call."""
    exists = os.path.lexists(os.path.join(call.context.folder, name))
    return exists and (name not in call.reads.listing or _has_changed(call, name))


def _has_changed(call: FunctionCall, name: str) -> bool:
    """Whether a file differs from the listing that was sent with the call. For an unlisted file:
    whether it has changed since the call was submitted."""
    path = os.path.join(call.context.folder, name)
    if name in call.reads.listing:
        return read_entry(path) != call.reads.listing[name]
    return not call.reads.predates_submission(path)


def _to_safe_path(name: str) -> Path:
    """Turn an untrusted name into a safe relative path. Raises InvalidFileList."""
    if len(name) > _PATH_CHARS_MAX:
        raise InvalidFileList(f"expected a path of at most {_PATH_CHARS_MAX} characters")
    return Path(*map(check_name, name.removesuffix("/").split("/", _DEPTH_MAX)))


def _set_aside(folder: Path, name: str, content: bytes | Path) -> Path:
    path = folder / _to_safe_path(name)
    if not name.endswith("/"):
        return _write(path, content)
    path.mkdir(parents=True, exist_ok=True)
    return path


def _write(path: Path, content: bytes | Path, *, replaces: bool = False) -> Path:
    """Write a file atomically. Unless it `replaces` one, its name must be free. Raises OSError."""
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = make_partial_path(path)
    try:
        if isinstance(content, Path):
            shutil.copyfile(content, temporary)
        else:
            temporary.write_bytes(content)
        if replaces:
            shutil.copymode(path, temporary)
        move_file(temporary, path, replaces=replaces)
    finally:
        with suppress(FileNotFoundError):
            temporary.unlink()
    return path
