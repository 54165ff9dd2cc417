"""Makes the `.git` folders that let a run name its commit, although the history stays at home.

Such a folder has no objects. It has HEAD and the remotes, which GitPython reads itself, and the
answers for `git_script`. Not even the commit goes: from its tree's hash, a seller could test
guesses at a withheld file. The same holds for hashes of withheld files, and of earlier versions.
"""

import os
import re
import shlex
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from econode.exec.folders.chunking import cut_bytes
from econode.exec.folders.git.commit_facts import (
    SUBMODULE,
    GitCommit,
    UnknownCommit,
    WorkTree,
    read_commit,
    read_work_tree,
)
from econode.exec.folders.history import ProjectHistory
from econode.exec.folders.scope import holds_home
from econode.exec.folders.sending.scanning import Scan
from econode.exec.formats.container_paths import find_mount_obstacle
from econode.exec.formats.manifest import EntryKind, ManifestEntry, list_parents
from econode.project.filtering import Omission
from econode.project.ignoring import IGNORE_FILE, IgnoreVerdict, load_ignore_rules
from econode.project.repository import find_repository
from econode.project.secret_files import holds_key
from econode.text.wording import flag

SEND_HISTORY = (
    f"A line !.git in {IGNORE_FILE} sends the whole repository, if the run has its top folder;"
    " " + flag("--with", "git") + " brings git"
)
_WITHHELD = b"(withheld)"
_ESCAPES = dict(zip(b'\a\b\t\n\v\f\r"\\', b'abtnvfr"\\', strict=True))
_LINKED_NAMES = (b"HEAD", b"config", b"econode", b"objects", b"refs", b"shallow")
_UNANSWERED = re.compile(rb"(?:.*/)?\.git/econode/unanswered/([a-z-]{1,40})", re.DOTALL)
_CONFIG = (
    b"[core]\nrepositoryformatversion = 1\nbare = false\n[extensions]\nhistorystayedhome = 1\n"
)
"""git and its libraries refuse a repository with an unknown extension, and so cannot misread it."""
_PLAIN_URL = re.compile(rb"(\w+://)?(?:(git@)|[^/]*@)?([\w.~/:+%-]+)")
"""Matches an address without a query. Its user may be a token, so only `git` is kept."""


def read_unanswered(path: bytes) -> str:
    """The git command that a run's new file reports as unanswered; empty for any other file."""
    match = _UNANSWERED.fullmatch(path)
    return match[1].decode() if match else ""


@dataclass
class StandIns:
    """The files that stand in for a project's repositories."""

    entries: dict[bytes, ManifestEntry] = field(default_factory=dict)
    chunks: list[bytes] = field(default_factory=list)
    programs: bytes = b""
    """The folder of the program `git`, within the project; empty if there is no stand-in."""
    obstacle: str = ""
    """Why a run cannot name the commit that it could name at home."""
    outer_git: bytes = b""
    """The absolute path of `.git` if the repository begins above the project, and can be shown."""

    def add_file(self, path: bytes, content: bytes, mode: int = 0o644, at_ns: int = 0) -> None:
        recipe, chunks = cut_bytes(content)
        self.chunks += chunks.values()
        self.entries[path] = ManifestEntry(path, EntryKind.FILE, recipe, mode, at_ns)
        self.add_folder(os.path.dirname(path))

    def add_folder(self, path: bytes) -> None:
        self.entries |= {x: ManifestEntry(x, EntryKind.FOLDER) for x in (path, *list_parents(path))}

    def list_outer_entries(self, root: bytes) -> dict[bytes, ManifestEntry]:
        """The `outer_git` as an included folder, since tools look for a repository at its top.

        It has only links into the project's stand-in, so it follows a workspace's updates.
        """
        if not self.outer_git:
            return {}
        folders = (self.outer_git, *list_parents(self.outer_git))
        entries = [ManifestEntry(path, EntryKind.FOLDER) for path in folders]
        entries += [
            ManifestEntry(
                os.path.join(self.outer_git, name),
                EntryKind.LINK,
                os.path.join(root, b".git", name),
            )
            for name in _LINKED_NAMES
        ]
        return {entry.path: entry for entry in entries}

    def write_outer(self, root: bytes, folder: Path) -> Path:
        """Make the `outer_git` as a new `folder`, for a container on this machine."""
        folder.mkdir()
        for name in map(os.fsdecode, _LINKED_NAMES):
            (folder / name).symlink_to(Path(os.fsdecode(root), ".git", name))
        return folder


def list_repositories(root: bytes, scan: Scan) -> dict[bytes, bytes]:
    """The top of each repository that stays at home, by the project's folder that stands for it.

    Those folders end with a slash, except the root. The root's repository may begin above it.
    """
    folders = [path[:-4] for path in scan.left if os.path.basename(path) == b".git"]
    tops = {
        folder: os.path.join(root, folder).rstrip(b"/")
        for folder in sorted(folders)
        if not folder.startswith(b"/")
    }
    outer = find_repository(root)
    return {b"": outer, **tops} if outer not in (b"", root) and not holds_home(outer) else tops


def make_stand_ins(
    root: bytes,
    scan: Scan,
    history: ProjectHistory,
    has_all_files: bool,
    overlaid: Collection[bytes] = (),
) -> StandIns:
    """Unless a run `has_all_files` of the scan, a missing one does not make its tree dirty.

    Held results stand at the `overlaid` paths.
    Either all repositories get a stand-in or none, since git would take an outer one for an inner.
    """
    stand_ins = StandIns()
    work_trees: dict[bytes, WorkTree] = {}
    for folder, top in list_repositories(root, scan).items():
        if _is_ignored(root, folder, scan):
            return StandIns(obstacle=f"{IGNORE_FILE} names .git")
        try:
            if (commit := read_commit(top, history)) is None:
                continue
            work_tree = read_work_tree(top, work_trees)
        except UnknownCommit as error:
            return StandIns(obstacle=str(error))
        below = os.path.join(root, folder).removeprefix(top + b"/")
        sent = {
            below + path[len(folder) :]: entry
            for path, entry in scan.entries.items()
            if path.startswith(folder)
        }
        answers = _list_answers(commit, work_tree, sent)
        answers |= {"top": top, "below": below, "has_all_files": b"1" * has_all_files}
        _add_repository(stand_ins, folder + b".git/", commit, work_tree)
        own = folder + b".git/econode/"
        lines = (b"%b=%b\n" % (name.encode(), _quote(value)) for name, value in answers.items())
        stand_ins.add_file(own + b"answers", b"".join(lines))
        # The script hashes only the files that are newer than this list.
        newest_ns = max((entry.modified_ns for entry in sent.values()), default=0)
        doubtful = {below + path[len(folder) :] for path in overlaid if path.startswith(folder)}
        tracked = b"".join(_list_tracked(work_tree, sent, below, doubtful))
        stand_ins.add_file(own + b"tracked", tracked, at_ns=newest_ns)
        for name, paths in work_tree.listings.items():
            listed = (_render_listed(path, work_tree, sent) for path in paths if path in sent)
            stand_ins.add_file(own + name.encode(), b"".join(listed))
        folders = {*sent, *list_parents(below + b"x")}
        stand_ins.add_file(own + b"attributes", _render_attributes(work_tree, folders))
        if "index-exported" in work_tree.listings:
            archived = (_render_call(b"listed", x) for x in _list_archived(work_tree, sent))
            stand_ins.add_file(own + b"archived", b"".join(archived))
        outer_git = top + b"/.git"
        if below and not (
            outer_git in scan.included or find_mount_obstacle(os.fsdecode(outer_git))
        ):
            stand_ins.outer_git = outer_git
        from econode.exec.folders.git.git_script import SCRIPT  # only a repository needs it

        stand_ins.add_file(own + b"bin/git", SCRIPT, 0o755)
        stand_ins.add_folder(own + b"unanswered")
        stand_ins.programs = stand_ins.programs or own + b"bin"
    if b":" in root + stand_ins.programs and stand_ins.programs:
        return StandIns(obstacle="its path has a colon, which cannot stand in PATH")
    return stand_ins


def _is_ignored(root: bytes, folder: bytes, scan: Scan) -> bool:
    """The scan has not seen a repository that begins above the root."""
    if (omission := scan.left.get(folder + b".git")) is not None:
        return omission is Omission.IGNORED
    return load_ignore_rules(root).judge(root + b"/.git", True) is IgnoreVerdict.IGNORED


def _add_repository(
    stand_ins: StandIns, git: bytes, commit: GitCommit, work_tree: WorkTree
) -> None:
    head = commit.fields["H"] + b"\n"
    if commit.reference != b"HEAD":
        stand_ins.add_file(git + commit.reference, head)
        head = b"ref: %b\n" % commit.reference
    stand_ins.add_file(git + b"HEAD", head)
    remotes = (b'[remote "%b"]\nurl = %b\n' % pair for pair in _list_remotes(work_tree).items())
    stand_ins.add_file(git + b"config", _CONFIG + b"".join(remotes))
    if commit.is_shallow:
        stand_ins.add_file(git + b"shallow", b"")
    for name in (b"objects", b"refs"):
        stand_ins.add_folder(git + name)


def _list_remotes(work_tree: WorkTree) -> dict[bytes, bytes]:
    urls = {name: _drop_credentials(url) for name, url in work_tree.remotes.items()}
    return {name: url for name, url in urls.items() if url}


def _drop_credentials(url: bytes) -> bytes:
    """An address without its user and password; empty if it may still hold a secret."""
    plain = b"".join(match.groups(b"")) if (match := _PLAIN_URL.fullmatch(url)) else b""
    return b"" if holds_key(plain) else plain


def _list_answers(
    commit: GitCommit, work_tree: WorkTree, sent: Mapping[bytes, ManifestEntry]
) -> dict[str, bytes]:
    untracked = (path for path, letters in work_tree.changes.items() if letters == b"??")
    return commit.fields | {
        **commit.short_names,
        "reference": commit.reference,
        "size": b"%d" % commit.size,
        "count": b"%d" % commit.count,
        "is_shallow": b"true" if commit.is_shallow else b"false",
        "all_tags": commit.all_tags,
        "annotated_tags": commit.annotated_tags,
        "git_version": commit.git_version,
        "hasher": b"sha1sum" if len(commit.fields["H"]) == 40 else b"sha256sum",
        "origin": _list_remotes(work_tree).get(b"origin", b""),
        "has_origin": b"1" * (b"origin" in work_tree.remotes),
        "may_be_clean": b"1" * work_tree.may_be_clean,
        "has_all_submodules": b"1" * work_tree.has_all_submodules,
        "fetch_url": _drop_credentials(work_tree.fetch_url),
        "has_renames": b"1" * bool(work_tree.renamed_from),
        "has_untracked_setting": b"1" * work_tree.has_untracked_setting,
        "untracked": b"".join(b"?? %b\n" % _name_in_status(x, work_tree, sent) for x in untracked),
    }


def _name_in_status(path: bytes, work_tree: WorkTree, sent: Mapping[bytes, ManifestEntry]) -> bytes:
    return _spell(path, work_tree, b" " in path) if path.rstrip(b"/") in sent else _WITHHELD


def _render_listed(path: bytes, work_tree: WorkTree, sent: Mapping[bytes, ManifestEntry]) -> bytes:
    """A path, its quoted form if that differs, its mode, and its hash if that may go."""
    spelled = _spell(path, work_tree)
    words = [path, b"" if spelled == path else spelled]
    if tracked := work_tree.tracked.get(path):
        kind = {SUBMODULE: EntryKind.FOLDER, b"120000": EntryKind.LINK}.get(
            tracked.mode, EntryKind.FILE
        )
        is_as_sent = tracked.is_watched and work_tree.changes.get(path, b"  ")[1:] == b" "
        is_as_sent &= sent[path].kind is kind
        is_as_sent &= kind is not EntryKind.FOLDER or work_tree.has_all_submodules
        words += [tracked.mode, tracked.id if is_as_sent else b""]
    return _render_call(b"listed", *words)


def _list_archived(work_tree: WorkTree, sent: Mapping[bytes, ManifestEntry]) -> list[bytes]:
    """The paths of the commit that go, with their folders, unless export-ignore names them."""
    ignored = {folder for folder, value in work_tree.export_ignore.items() if value == b"set"}
    paths = set[bytes]()
    for path in work_tree.listings["index-exported"]:
        letters = work_tree.changes.get(path, b"  ")
        is_new = letters == b" A" or letters[:1] in b"ARC"
        if (
            path in sent
            and not is_new
            and ignored.isdisjoint(lineage := (path, *list_parents(path)))
        ):
            paths.update(lineage)
    return sorted(paths - {b""})


def _render_attributes(work_tree: WorkTree, sent: Collection[bytes]) -> bytes:
    """Sets `attributes` to a line `FOLDER//VALUE` of export-ignore for each folder that goes."""
    pairs = (x for x in work_tree.export_ignore.items() if x[0] in sent and b"\n" not in x[0])
    return b"attributes=%b\n" % _quote(b"".join(b"%b//%b\n" % pair for pair in pairs))


def _list_tracked(
    work_tree: WorkTree,
    sent: Mapping[bytes, ManifestEntry],
    below: bytes,
    doubtful: Collection[bytes],
) -> Iterator[bytes]:
    """A line for each tracked file that goes or has changed, in git's order. Its words are:

    1. the hash, if that is the sent content's, else `-`;
    2. the path within the project, if the file goes;
    3. `x` for an executable file, and `!` for one that must be hashed anyway;
    4. the letters of its change at home;
    5. and 6. its names in `git status` and in `git diff`, unless they are the plain path.
    """
    changes = {path: letters for path, letters in work_tree.changes.items() if letters != b"??"}
    for path in sorted(work_tree.tracked.keys() | changes.keys()):
        tracked, entry, letters = (
            work_tree.tracked.get(path),
            sent.get(path),
            changes.get(path, b""),
        )
        id_, place, flags = b"-", b"", b""
        if tracked and entry and tracked.is_watched:
            place = path[len(below) :]
            flags = b"x" * bool(entry.mode & 0o100) + b"!" * (path in doubtful)
            is_file = tracked.mode.startswith(b"100") and entry.kind is EntryKind.FILE
            if is_file and letters[1:] in (b"", b" "):
                id_ = tracked.id
        elif not letters:
            continue
        names = [
            _name_in_status(path, work_tree, sent),
            _spell(path, work_tree) if entry else _WITHHELD,
        ]
        if earlier := work_tree.renamed_from.get(path):
            names[0] = b"%b -> %b" % (_name_in_status(earlier, work_tree, sent), names[0])
        is_plain = place and names == [path, path]
        yield _render_call(b"tracked", id_, place, flags, letters, *([] if is_plain else names))


def _render_call(function: bytes, *words: bytes) -> bytes:
    return b"%b %b\n" % (function, b" ".join(map(_quote, words)))


def _quote(value: bytes) -> bytes:
    return shlex.quote(value.decode("latin-1")).encode("latin-1")


def _escape(match: re.Match[bytes]) -> bytes:
    byte = ord(match[0])
    return b"\\%c" % _ESCAPES[byte] if byte in _ESCAPES else b"\\%03o" % byte


def _spell(path: bytes, work_tree: WorkTree, is_quoted: bool = False) -> bytes:
    """A path as git prints it."""
    unusual = rb'[^ -~]|["\\]' if work_tree.quotes_unicode else rb'[\0-\x1f\x7f"\\]'
    escaped = re.sub(unusual, _escape, path)
    return b'"%b"' % escaped if is_quoted or escaped != path else path
