"""Asks git at home about a work tree's commit and its changes.

An unpacked archive may bring a git configuration that names programs. None of them runs here: the
monitor, the repository's own filters and all fetching are off, and the index is not written.
"""

import os
import re
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from econode.folders.history import History

PLACEHOLDERS = ("H", "h", "ct", "ci", "cI", "cs", "at", "ai", "aI", "as")
"""The parts of `git log --format` that a run may ask for: the id and the dates, but no person."""
_SUBMODULE = b"160000"
_COUNTS_TOPIC = "commit counts"
_OWN_SCOPES = (b"local", b"worktree")
_VARIABLES = {"GIT_OPTIONAL_LOCKS": "0", "GIT_ALLOW_PROTOCOL": "", "LC_ALL": "C"}


class UnknownCommit(Exception):
    """The message says why git has not answered."""


class Tracked(NamedTuple):
    mode: bytes
    id: bytes
    is_watched: bool
    """False if git was told to overlook the file's changes, so `id` may be another content's."""


@dataclass(frozen=True)
class WorkTree:
    """Paths are relative to the top. `changes` has the two letters of `git status --short`."""

    tracked: dict[bytes, Tracked]
    changes: dict[bytes, bytes]
    remotes: dict[bytes, bytes]
    has_all_submodules: bool
    may_be_clean: bool
    """Whether a change might vanish under one of the filters that were switched off."""


@dataclass(frozen=True)
class Commit:
    """`any_tag` and `annotated_tag` are the outputs of `git describe --long`, or empty."""

    fields: dict[str, bytes]
    """The value of each of the PLACEHOLDERS."""
    reference: bytes
    """The full name of the branch; HEAD if there is none."""
    size: int
    count: int
    is_shallow: bool
    any_tag: bytes
    annotated_tag: bytes
    git_version: bytes


class _Answer(NamedTuple):
    output: bytes
    error: bytes
    exit_code: int

    def require(self) -> bytes:
        if self.exit_code:
            reason = self.error.decode(errors="replace").strip().partition("\n")[0]
            raise UnknownCommit(f"git fails here ({reason[:200]})")
        return self.output


def _ask(top: bytes, *questions: str, settings: Sequence[bytes] = ()) -> list[_Answer]:
    """Run git once for each question, side by side."""
    options = [word for setting in (b"core.fsmonitor=", *settings) for word in (b"-c", setting)]
    try:
        processes = [
            subprocess.Popen(
                ["git", *options, *question.split()],
                cwd=top,
                env=os.environ | _VARIABLES,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
            )
            for question in questions
        ]
    except OSError as error:
        raise UnknownCommit(f"git does not start here ({error.strerror})") from None
    return [_Answer(*process.communicate(), process.returncode) for process in processes]


def read_commit(top: bytes, history: History) -> Commit | None:
    """None if the repository has no commit yet. Raises UnknownCommit."""
    placeholders = "%n".join(f"%{name}" for name in PLACEHOLDERS)
    head, names, shown, size, any_tag, annotated_tag, version = _ask(
        top,
        "rev-parse --quiet --verify HEAD",
        "rev-parse --is-shallow-repository --symbolic-full-name HEAD",
        f"rev-list -1 --format={placeholders} HEAD --",
        "cat-file -s HEAD",
        "describe --long --tags",
        "describe --long",
        "version",
    )
    if head.exit_code == 1:
        return None
    fields = dict(zip(PLACEHOLDERS, shown.require().splitlines()[1:], strict=True))
    shallow, _, reference = names.require().strip().partition(b"\n")
    if not reference:
        raise UnknownCommit("the name HEAD is ambiguous here")
    is_shallow = shallow == b"true"
    # Counting takes seconds in a long history. A shallow one may grow under the same commit.
    if is_shallow or not (count := history.get(_COUNTS_TOPIC, fields["H"])):
        count = _ask(top, "rev-list --count HEAD --")[0].require()
        if not is_shallow:
            history.put(_COUNTS_TOPIC, {fields["H"]: count})
    return Commit(
        fields,
        reference,
        int(size.require()),
        int(count),
        is_shallow,
        any_tag.output.strip(),
        annotated_tag.output.strip(),
        version.require().strip(),
    )


def read_work_tree(top: bytes, known: dict[bytes, WorkTree]) -> WorkTree:
    """`known` collects the results by their tops, also of submodules. Raises UnknownCommit."""
    if top in known:
        return known[top]
    settings, listing = _ask(
        top, r"config -z --show-scope --get-regexp ^(filter|remote)\.", "ls-files -z --stage -v"
    )
    if settings.exit_code != 1:  # that means "none"; git before 2.26 fails, and would hide filters
        settings.require()
    found = re.findall(rb"(\S) (\d+) (\w+) \d\t([^\0]+)\0", listing.require())
    tracked = {path: Tracked(mode, id_, tag == b"H") for tag, mode, id_, path in found}
    entries = re.findall(rb"(\w+)\0([^\n\0]+)\n?([^\0]*)\0", settings.output)
    own_filters = [
        key for scope, key, _ in entries if scope in _OWN_SCOPES and key.startswith(b"filter.")
    ]
    if any(b"=" in key for key in own_filters):  # `-c` could not switch that filter off
        raise UnknownCommit("its git configuration has a filter with = in its name")
    # git would enter submodules with their own filters on, so this function enters them itself.
    question = "status -z --porcelain --no-renames --ignore-submodules=dirty"
    status = _ask(top, question, settings=[key + b"=" for key in own_filters])[0].require()
    changes = dict[bytes, bytes]()
    for line in status.split(b"\0")[:-1]:
        changes.setdefault(line[3:], line[:2])
    has_all_submodules = True
    for path in (path for path, entry in tracked.items() if entry.mode == _SUBMODULE):
        inner_top = os.path.join(top, path)
        if os.path.realpath(inner_top) != inner_top or not os.path.exists(inner_top + b"/.git"):
            has_all_submodules = False
            continue
        inner = read_work_tree(inner_top, known)
        has_all_submodules &= inner.has_all_submodules and path not in changes
        if any(letters != b"??" for letters in inner.changes.values()):
            changes.setdefault(path, b" M")
    may_be_clean = bool(own_filters) and b" M" in changes.values()
    remotes = {
        match[1]: value
        for _, key, value in entries
        if (match := re.fullmatch(rb"remote\.([\w.-]+)\.url", key))
    }
    known[top] = WorkTree(tracked, changes, remotes, has_all_submodules, may_be_clean)
    return known[top]
