"""The rules for a `.git` that has gone to a workspace. They do no I/O.

The workspace's copy is a repository of its own. It follows home's until a step changes it, and
none of its files comes home.
"""

import hashlib
from collections import defaultdict
from collections.abc import Iterable, Mapping

from econode.exec.formats.manifest import EntryKind, ManifestEntry

_GIT = b".git"
_REFERENCES = (b"HEAD", b"packed-refs", b"refs/", b"reftable/")
_BRANCHES = (b"HEAD", b"packed-refs", b"refs/heads/", b"refs/tags/", b"reftable/")
_WORK = (*_REFERENCES, b"objects/", b"config")
"""Only real work changes these. Even `git status` rewrites the index."""


def split_path(path: bytes) -> tuple[bytes, bytes]:
    """The `.git` that a path lies in, and the rest. Both are empty for other paths."""
    if _GIT not in path:
        return b"", b""
    top, git, rest = (b"/" + path + b"/").partition(b"/" + _GIT + b"/")
    return ((top + git)[1:-1], rest[:-1]) if git else (b"", b"")


def is_sent(git: bytes, sent: Mapping[bytes, ManifestEntry]) -> bool:
    return bool(git) and git + b"/HEAD" in sent


def _group(
    paths: Iterable[bytes], sent: Mapping[bytes, ManifestEntry]
) -> dict[bytes, dict[bytes, bytes]]:
    """For each sent repository, its paths by their names within it."""
    groups = defaultdict[bytes, dict[bytes, bytes]](dict)
    for path in paths:
        git, rest = split_path(path)
        if is_sent(git, sent):
            groups[git][rest] = path
    return groups


def find_kept(
    edits: Mapping[bytes, ManifestEntry],
    changes: Mapping[bytes, ManifestEntry],
    sent: Mapping[bytes, ManifestEntry],
) -> tuple[set[bytes], list[bytes]]:
    """The edits that would damage a workspace's repository, and the diverged repositories."""
    kept = set[bytes]()
    diverged = []
    own = _group(changes, sent)
    for git, edited in _group(edits, sent).items():
        if git in edits:  # the user has removed the whole repository
            continue
        if any(name.startswith(_WORK) for name in own.get(git, ())):
            kept.update(edited.values())
            diverged += [git] if any(name.startswith(_BRANCHES) for name in edited) else []
        elif b"index" in own.get(git, ()) and edited.keys() == {b"index"}:
            kept.update(edited.values())
    return kept, sorted(diverged)


def digest_references(
    changes: Iterable[ManifestEntry], sent: Mapping[bytes, ManifestEntry]
) -> dict[bytes, bytes]:
    """For each sent repository whose references have changed, a digest of those changes."""
    entries = {entry.path: entry for entry in changes if entry.kind is not EntryKind.FOLDER}
    digests = {}
    for git, paths in _group(entries, sent).items():
        names = sorted(name for name in paths if name.startswith(_REFERENCES))
        if versions := [(name, entries[paths[name]].content) for name in names]:
            digests[git] = hashlib.sha256(repr(versions).encode()).digest()
    return digests


def has_submodule_commits(path: bytes) -> bool:
    """Whether a changed path shows a commit in a submodule, whose `.git` lies in its parent's."""
    _, rest = split_path(path)
    return rest.startswith(b"modules/") and rest.endswith(b"/COMMIT_EDITMSG")
