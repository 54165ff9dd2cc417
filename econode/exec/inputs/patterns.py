"""Matches a pattern against a list of a project's paths, as `glob` would against its files."""

import os
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from glob import has_magic
from itertools import takewhile

from econode.exec.folders.scope import Scope, is_within
from econode.exec.formats.manifest import EntryKind


def find_start(pattern: str, scope: Scope) -> bytes | None:
    """The project's path before the pattern's first wildcard; None if it is outside the project."""
    start = os.path.normpath(os.path.join(scope.working_folder, os.fsencode(_split(pattern)[0])))
    return scope.to_relative(start) if is_within(start, scope.root) else None


def resolve_start(pattern: str, scope: Scope) -> bytes:
    """Where links within the project take the pattern's start; empty if they take it nowhere."""
    start = os.path.normpath(os.path.join(scope.working_folder, os.fsencode(_split(pattern)[0])))
    real = os.path.realpath(start)
    return real if real != start and is_within(real, scope.root) else b""


def list_matches(
    pattern: str, scope: Scope, kinds: Mapping[bytes, EntryKind], resolved: bytes = b""
) -> list[str]:
    """The sorted matches among the paths in `kinds`, spelled as the pattern spells its start."""
    start = scope.to_relative(resolved) if resolved else find_start(pattern, scope)
    if start is None:
        return []
    typed, wildcards = _split(pattern)
    wants_folder = pattern.endswith("/")
    for_files = [*wildcards, "*"] if wildcards[-1:] == ["**"] else wildcards
    prefix = start + b"/" if start else b""
    matches = []
    for path, kind in kinds.items():
        if not (path == start or path.startswith(prefix)):
            continue
        names = os.fsdecode(path[len(prefix) :]).split("/") if path != start else []
        is_folder = kind is EntryKind.FOLDER
        parts = wildcards if is_folder else for_files
        if _matches(parts, names) and (is_folder or not wants_folder):
            text = os.path.join(
                typed, *names, *[""] * (wants_folder or bool(wildcards and not names))
            )
            matches.append(text)
    return [f"./{text}" if text.startswith("-") else text for text in sorted(filter(None, matches))]


def _split(pattern: str) -> tuple[str, list[str]]:
    """The start of a pattern, and its parts from the first wildcard on."""
    parts = os.path.expanduser(pattern).split("/")
    plain = list(takewhile(lambda part: not has_magic(part), parts))
    return "/".join(plain) or "/" * (plain == [""]), [x for x in parts[len(plain) :] if x]


def _matches(wildcards: Sequence[str], names: Sequence[str]) -> bool:
    """It tracks the positions in `wildcards`, so that no number of `**` makes it slow."""

    def close(positions: set[int]) -> set[int]:
        for position, part in enumerate(wildcards):
            if part == "**" and position in positions:
                positions.add(position + 1)
        return positions

    positions = close({0})
    for name in names:
        is_hidden = name.startswith(".")
        following = set()
        for position in positions - {len(wildcards)}:
            part = wildcards[position]
            if part == "**":
                following |= set() if is_hidden else {position}
            elif fnmatchcase(name, part) and (part.startswith(".") or not is_hidden):
                following.add(position + 1)
        positions = close(following)
    return len(wildcards) in positions
