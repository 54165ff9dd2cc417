"""Makes the `.git` folders that let a run name its commit, although the history stays at home.

Such a folder has no objects. It has HEAD and the remotes, which GitPython reads itself, and the
answers for `git_script`. Not even the commit goes: from its tree's hash, a seller could test
guesses at a withheld file. The same holds for hashes of withheld files, and of earlier versions.
"""

import os
import re
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from econode.folders.chunking import cut_bytes
from econode.folders.commit_facts import (
    Commit,
    UnknownCommit,
    WorkTree,
    read_commit,
    read_work_tree,
)
from econode.folders.git_script import SCRIPT
from econode.folders.history import History
from econode.folders.repository import find_repository
from econode.folders.scanning import Scan
from econode.folders.scope import holds_home
from econode.formats.commands.manifest import Entry, Kind, list_parents
from econode.project.filtering import Omission
from econode.project.ignoring import IGNORE_FILE, Verdict, load_ignore_rules
from econode.project.secret_files import holds_key

SEND_HISTORY = (
    f"A line !.git in {IGNORE_FILE} sends the whole repository, if the run has its top folder;"
    " --with git brings git"
)
_WITHHELD = b"(withheld)"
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

    entries: dict[bytes, Entry] = field(default_factory=dict)
    chunks: list[bytes] = field(default_factory=list)
    programs: bytes = b""
    """The folder of the program `git`, within the project; empty if there is no stand-in."""
    obstacle: str = ""
    """Why a run cannot name the commit that it could name at home."""

    def add_file(self, path: bytes, content: bytes, mode: int = 0o644, at_ns: int = 0) -> None:
        recipe, chunks = cut_bytes(content)
        self.chunks += chunks.values()
        self.entries[path] = Entry(path, Kind.FILE, recipe, mode, at_ns)
        self.add_folder(os.path.dirname(path))

    def add_folder(self, path: bytes) -> None:
        self.entries |= {x: Entry(x, Kind.FOLDER) for x in (path, *list_parents(path))}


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
    root: bytes, scan: Scan, history: History, has_all_files: bool, overlaid: Collection[bytes] = ()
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
    return load_ignore_rules(root).judge(root + b"/.git", True) is Verdict.IGNORED


def _add_repository(stand_ins: StandIns, git: bytes, commit: Commit, work_tree: WorkTree) -> None:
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
    matches = {name: _PLAIN_URL.fullmatch(url) for name, url in work_tree.remotes.items()}
    urls = {name: b"".join(match.groups(b"")) for name, match in matches.items() if match}
    return {name: url for name, url in urls.items() if not holds_key(url)}


def _list_answers(
    commit: Commit, work_tree: WorkTree, sent: Mapping[bytes, Entry]
) -> dict[str, bytes]:
    changes = [
        (letters, path if path.rstrip(b"/") in sent else _WITHHELD)
        for path, letters in work_tree.changes.items()
    ]
    tracked = [change for change in changes if change[0] != b"??"]
    return commit.fields | {
        "reference": commit.reference,
        "size": b"%d" % commit.size,
        "count": b"%d" % commit.count,
        "is_shallow": b"true" if commit.is_shallow else b"false",
        "any_tag": commit.any_tag,
        "annotated_tag": commit.annotated_tag,
        "git_version": commit.git_version,
        "hasher": b"sha1sum" if len(commit.fields["H"]) == 40 else b"sha256sum",
        "origin": _list_remotes(work_tree).get(b"origin", b""),
        "has_origin": b"1" * (b"origin" in work_tree.remotes),
        "may_be_clean": b"1" * work_tree.may_be_clean,
        "has_all_submodules": b"1" * work_tree.has_all_submodules,
        "lines": _render_status(tracked),
        "untracked": _render_status(change for change in changes if change[0] == b"??"),
        "staged": b"".join(_spell(x) + b"\n" for letters, x in tracked if letters[:1] != b" "),
        "unstaged": b"".join(_spell(x) + b"\n" for letters, x in tracked if letters[1:] != b" "),
    }


def _render_status(changes: Iterable[tuple[bytes, bytes]]) -> bytes:
    return b"".join(b"%b %b\n" % (letters, _spell(path, b" " in path)) for letters, path in changes)


def _list_tracked(
    work_tree: WorkTree, sent: Mapping[bytes, Entry], below: bytes, doubtful: Collection[bytes]
) -> Iterator[bytes]:
    """A line for each tracked file that goes, with its hash if that is the sent content's.

    Its third word has `x` for an executable file, and `!` for one that must be hashed anyway.
    """
    for path, entry in work_tree.tracked.items():
        if entry.mode.startswith(b"100") and path in sent and sent[path].kind is Kind.FILE:
            is_as_sent = entry.is_watched and work_tree.changes.get(path, b"  ")[1:] == b" "
            flags = b"x" * bool(sent[path].mode & 0o100) + b"!" * (path in doubtful)
            words = entry.id if is_as_sent else b"-", path[len(below) :], flags
            yield b"tracked %b\n" % b" ".join(map(_quote, words))


def _quote(value: bytes) -> bytes:
    return shlex.quote(value.decode("latin-1")).encode("latin-1")


def _spell(path: bytes, is_quoted: bool = False) -> bytes:
    """A path as git prints it."""
    escaped = re.sub(
        rb"[^ -~]", lambda x: b"\\%03o" % ord(x[0]), re.sub(rb'["\\]', rb"\\\g<0>", path)
    )
    return b'"%b"' % escaped if is_quoted or escaped != path else path
