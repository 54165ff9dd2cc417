"""Asks git at home about a work tree's commit and its changes.

An unpacked archive may bring a git configuration that names programs. None of them runs here: the
monitor, the repository's own filters and all fetching are off, and the index is not written.
"""

import hashlib
import os
import re
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from econode.exec.folders.git.commit_tags import list_near_tags
from econode.exec.folders.history import ProjectHistory
from econode.exec.formats.manifest import list_parents

PLACEHOLDERS = ("H", "h", "ct", "ci", "cI", "cs", "at", "ai", "aI", "as")
"""The parts of `git log --format` that a run may ask for: the id and the dates, but no person."""
SUBMODULE = b"160000"
_COUNTS_TOPIC = "commit counts"
_TAGS_TOPIC = "near tags"
_NO_TAG = re.compile(rb"No names found|No (annotated )?tags can describe")
_EXPORTED = "-- . :(exclude,attr:export-ignore)"
_LISTINGS = {
    "recursive": "ls-files -z --recurse-submodules",
    "index-exported": f"ls-files -z {_EXPORTED}",
    "recursive-exported": f"ls-files -z --recurse-submodules {_EXPORTED}",
}
_SETTINGS = r"^(filter\.|remote\.|core\.quotepath$|status\.showuntrackedfiles$)"
_FALSE = (b"false", b"no", b"off", b"0")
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
    renamed_from: dict[bytes, bytes]
    listings: dict[str, list[bytes]]
    """The outputs of `git ls-files`, by the names of their files in a stand-in."""
    export_ignore: dict[bytes, bytes]
    """The value of that attribute for each tracked folder and submodule."""
    fetch_url: bytes
    """The address of `origin` after any rewriting by `insteadOf`."""
    quotes_unicode: bool
    has_untracked_setting: bool


@dataclass(frozen=True)
class GitCommit:
    """`all_tags` and `annotated_tags` are results of `list_near_tags`."""

    fields: dict[str, bytes]
    """The value of each of the PLACEHOLDERS."""
    reference: bytes
    """The full name of the branch; HEAD if there is none."""
    size: int
    count: int
    is_shallow: bool
    all_tags: bytes
    annotated_tags: bytes
    short_names: dict[str, bytes]
    """The shortest forms of the id and the branch that git finds unambiguous."""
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


def _ask(
    top: bytes, *questions: str, settings: Sequence[bytes] = (), given: bytes = b""
) -> list[_Answer]:
    """Run git once for each question, side by side. Each gets `given` as its input."""
    options = [word for setting in (b"core.fsmonitor=", *settings) for word in (b"-c", setting)]
    try:
        processes = [
            subprocess.Popen(
                ["git", *options, *question.split(" ")],
                cwd=top,
                env=os.environ | _VARIABLES,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
            )
            for question in questions
        ]
    except OSError as error:
        raise UnknownCommit(f"git does not start here ({error.strerror})") from None
    return [_Answer(*process.communicate(given), process.returncode) for process in processes]


def read_commit(top: bytes, history: ProjectHistory) -> GitCommit | None:
    """None if the repository has no commit yet. Raises UnknownCommit."""
    placeholders = "%n".join(f"%{name}" for name in PLACEHOLDERS)
    head, names, shown, size, tags, shortest, abbreviated, branch, version = _ask(
        top,
        "rev-parse --quiet --verify HEAD",
        "rev-parse --is-shallow-repository --symbolic-full-name HEAD",
        f"rev-list -1 --format={placeholders} HEAD --",
        "cat-file -s HEAD",
        "show-ref --tags",
        "rev-parse --short=4 HEAD",
        "rev-parse --abbrev-ref HEAD",
        "symbolic-ref --quiet --short HEAD",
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
    all_tags, annotated_tags = _read_tags(top, fields["H"] + count, tags.output, history)
    short_names = {"shortest": shortest, "abbreviated": abbreviated, "short_branch": branch}
    return GitCommit(
        fields,
        reference,
        int(size.require()),
        int(count),
        is_shallow,
        all_tags,
        annotated_tags,
        {name: answer.output.strip() for name, answer in short_names.items()},
        version.require().strip(),
    )


def _read_tags(top: bytes, commit: bytes, listing: bytes, history: ProjectHistory) -> list[bytes]:
    """The near tags of any kind, and the annotated ones. Cached, since each takes a walk."""

    def describe(kind: str, options: str) -> bytes | None:
        if not listing:
            return b""
        (answer,) = _ask(top, f"describe --long{kind}{options}")
        is_known = not answer.exit_code or _NO_TAG.search(answer.error)
        return answer.output.strip() if is_known else None

    state = hashlib.sha256(commit + listing).hexdigest().encode()
    known_state, *tags = (history.get(_TAGS_TOPIC, top) or b"").split(b"\0")
    if known_state != state:
        tags = [list_near_tags(partial(describe, kind)) for kind in (" --tags", "")]
        history.put(_TAGS_TOPIC, {top: b"\0".join((state, *tags))})
    return tags


def _read_changes(
    top: bytes, settings: Sequence[bytes]
) -> tuple[dict[bytes, bytes], dict[bytes, bytes]]:
    """The letters of each changed path, and the earlier path of each renamed one."""
    # git would enter submodules with their own filters on, so the caller enters them itself.
    question = "status -z --porcelain --ignore-submodules=dirty"
    (status,) = _ask(top, question, settings=settings)
    if status.exit_code:  # a partial clone may lack the contents by which git finds renames
        (status,) = _ask(top, f"{question} --no-renames", settings=settings)
    changes, renamed_from = dict[bytes, bytes](), dict[bytes, bytes]()
    lines = iter(status.require().split(b"\0")[:-1])
    for line in lines:
        changes.setdefault(line[3:], line[:2])
        if set(line[:2]) & set(b"RC"):
            renamed_from[line[3:]] = next(lines)
    return changes, renamed_from


def _read_export_ignore(top: bytes, tracked: dict[bytes, Tracked]) -> dict[bytes, bytes]:
    folders = {
        path if x.mode == SUBMODULE else os.path.dirname(path) for path, x in tracked.items()
    }
    folders = folders.union(*map(list_parents, folders)) - {b""}
    given = b"".join(folder + b"/\0" for folder in sorted(folders))
    (answer,) = _ask(top, "check-attr -z --stdin export-ignore", given=given)
    return dict(re.findall(rb"([^\0]+)/\0export-ignore\0([^\0]*)\0", answer.output))


def read_work_tree(top: bytes, known: dict[bytes, WorkTree]) -> WorkTree:
    """`known` collects the results by their tops, also of submodules. Raises UnknownCommit."""
    if top in known:
        return known[top]
    settings, listing, fetch_url, *further = _ask(
        top,
        f"config -z --show-scope --get-regexp {_SETTINGS}",
        "ls-files -z --stage -v",
        "remote get-url origin",
        *_LISTINGS.values(),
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
    changes, renamed_from = _read_changes(top, [key + b"=" for key in own_filters])
    has_all_submodules = True
    for path in (path for path, entry in tracked.items() if entry.mode == SUBMODULE):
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
    listings = {"index": [path for *_, path in found]}
    for name, answer in zip(_LISTINGS, further, strict=True):
        if not answer.exit_code:
            listings[name] = answer.output.split(b"\0")[:-1]
    values = {key: value.lower() for _, key, value in entries}
    known[top] = WorkTree(
        tracked,
        changes,
        remotes,
        has_all_submodules,
        may_be_clean,
        renamed_from,
        listings,
        _read_export_ignore(top, tracked),
        fetch_url.output.strip(),
        quotes_unicode=values.get(b"core.quotepath") not in _FALSE,
        has_untracked_setting=values.get(b"status.showuntrackedfiles", b"normal") != b"normal",
    )
    return known[top]


def list_tips(top: bytes) -> list[bytes]:
    """The ids from which all commits of a repository can be reached. Raises UnknownCommit."""
    (answer,) = _ask(top, "show-ref --head --hash")
    return sorted(set(answer.output.split()))


def read_author(top: bytes) -> tuple[bytes, bytes]:
    """The user's name and address for commits; empty if unset. Raises UnknownCommit."""
    name, address = _ask(top, "config user.name", "config user.email")
    return name.output.strip(), address.output.strip()
