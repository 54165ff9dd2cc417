"""Prepares the repositories that have gone to a workspace, so that git behaves there as at home.

git makes no commit without an author, and the user's settings stay at home. And it would take a
tracked file that stays at home for deleted, so `git commit -a` would delete it.
"""

import os
import shlex
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

import msgspec

from econode.exec.folders.git.commit_facts import UnknownCommit, read_author
from econode.exec.folders.git.sent_repositories import is_sent, split_path
from econode.exec.folders.history import ProjectHistory
from econode.exec.folders.scope import is_within
from econode.exec.folders.workspace_files import Edits, WorkspaceFiles
from econode.project.repository import TrackedPaths

_KEY = b"git setup"
_ANONYMOUS = b"Econode workspace", b"workspace@econode.invalid"
_OWN_FILES = ":(glob)**/.econode*"
_NO_GIT = 127
"""A step that needs git then says so itself."""
_FAILED = (
    "git there could not be told which files stay here, so a commit could delete them;"
    " is there a .git/index.lock?"
)
_PATHS_PER_LINE = 100
_SCRIPT_BYTES_MAX = 100_000
"""Linux takes no longer argument."""


@dataclass(frozen=True)
class GitSetup:
    script: bytes
    history: ProjectHistory
    job: str
    left: set[bytes]
    """The paths that stay at home."""

    def finish(self, exit_code: int | None) -> str:
        """Returns a warning, or nothing. The next step repeats a script that has failed."""
        if exit_code == 0:
            self.history.put(f"job {self.job}", {_KEY: msgspec.msgpack.encode(self.left)})
            return ""
        self.history.forget(f"job {self.job}", [_KEY])
        return "" if exit_code == _NO_GIT else _FAILED


def plan_setup(files: WorkspaceFiles, job: str, edits: Edits) -> GitSetup | None:
    """What must run after these edits; None if nothing. Raises Problem."""
    project = files.project
    edited = {split_path(entry.path)[0] for entry in edits.entries}
    if not (gits := [x for x in {*edited, *files.read_tips()} if is_sent(x, edits.scan.entries)]):
        return None
    stored = project.history.get(f"job {job}", _KEY)
    before = msgspec.msgpack.decode(stored, type=set[bytes]) if stored else None
    left = set(edits.scan.left)
    if before == left and edited.isdisjoint(gits):
        return None
    tops = sorted(project.prefix + os.path.dirname(git) for git in gits)
    lines = list(_name_author(tops[0])) if before is None else []
    tracked = TrackedPaths()
    for top in tops:
        for paths, is_absent in (((before or left) - left, False), (left, True)):
            locations = sorted(project.prefix + path for path in paths)
            inner = [x for x in locations if is_within(x, top) and x in tracked]
            lines += _mark(top, inner, is_absent)
    script = os.fsencode("\n".join(["set -e", *lines]))
    if len(script) > _SCRIPT_BYTES_MAX:  # the other files then show as deleted
        script = script[:_SCRIPT_BYTES_MAX].rpartition(b"\n")[0]
    return GitSetup(script, project.history, job, left)


def _name_author(top: bytes) -> Iterator[str]:
    known = b"", b""
    with suppress(UnknownCommit):
        known = read_author(top)
    for key, own, default in zip(("user.name", "user.email"), known, _ANONYMOUS, strict=True):
        value = shlex.quote(os.fsdecode(own or default))
        yield f"git config --global {key} || git config --global {key} {value}"


def _mark(top: bytes, locations: Sequence[bytes], is_absent: bool) -> Iterator[str]:
    """Tell git to overlook the absence of some files, or to look at them again."""
    git = shlex.join(["git", "-C", os.fsdecode(top)])
    patterns = [f":(literal){os.fsdecode(os.path.relpath(x, top))}" for x in locations]
    patterns += [_OWN_FILES] * is_absent
    listing, mark = ("-dz", "--skip-worktree") if is_absent else ("-z", "--no-skip-worktree")
    for start in range(0, len(patterns), _PATHS_PER_LINE):
        words = shlex.join(patterns[start : start + _PATHS_PER_LINE])
        yield f"{git} ls-files {listing} -- {words} | {git} update-index -z {mark} --stdin"
