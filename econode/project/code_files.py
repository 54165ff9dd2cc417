"""Finds and reads a project's source files for one search, within that search's limits."""

import os
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from itertools import islice

FILES_MAX = 2_000
BYTES_MAX = 16 << 20
FILE_BYTES_MAX = 2 << 20
PROGRAM_BYTES_MAX = 32 << 20
LISTED_MAX = 50_000
FOLDER_ENTRIES_MAX = 5_000
"""A larger folder holds data, and must not use up the search."""
_INSTALLED = frozenset({"node_modules", "site-packages"})
_NOT_WALKED = _INSTALLED | {"__pycache__", "target", "vendor", "renv", "venv", "econode-results"}
_PROGRAM_STARTS = (b"\x7fELF", b"\xcf\xfa\xed\xfe")


class CodeFiles:
    """The files below `roots`, apart from installed packages. Paths are absolute.

    `is_cut` says that a limit has hidden some code.
    """

    def __init__(self, roots: Sequence[str]) -> None:
        self._roots = tuple(os.path.join(root, "") for root in roots)
        self._listings: dict[str, dict[str, bool]] = {}
        self._listed = self._files = self._bytes = self._program_bytes = 0
        self.is_cut = False

    def _is_own(self, path: str) -> bool:
        root = next((x for x in self._roots if (path + "/").startswith(x)), None)
        return root is not None and _INSTALLED.isdisjoint(path[len(root) :].split("/"))

    def find(self, name: str, folders: Iterable[str]) -> list[str]:
        """The files that a name or a pattern means, in the first folder that has any."""
        for folder in folders:
            # A leading slash may be all that is left of "$HERE/name".
            for relative in dict.fromkeys((name, name.lstrip("/"))):
                path = os.path.normpath(os.path.join(folder, relative))
                parent, pattern = os.path.split(path)
                if "*" in pattern:
                    listing = self.list_folder(parent)
                    found = [x for x in listing if not listing[x] and fnmatchcase(x, pattern)]
                    if found:
                        return [f"{parent}/{x}" for x in found]
                elif self._is_own(path) and os.path.isfile(path):
                    return [path]
        return []

    def list_folder(self, folder: str) -> dict[str, bool]:
        """Whether each name in a folder is itself a folder."""
        if folder not in self._listings and self._is_own(folder):
            listing = self._listings[folder] = {}
            self.is_cut |= self._listed >= LISTED_MAX
            with suppress(OSError, ValueError), os.scandir(folder) as entries:
                for entry in islice(entries, FOLDER_ENTRIES_MAX * (self._listed < LISTED_MAX)):
                    listing[entry.name] = entry.is_dir(follow_symlinks=False)
            self._listed += len(listing)
        return self._listings.get(folder, {})

    def walk(self, top: str, patterns: Sequence[str]) -> Iterator[str]:
        """The files below a folder whose names match, the nearest first."""
        waiting = deque([top])
        while waiting:
            folder = waiting.popleft()
            listing = self.list_folder(folder)
            if "pyvenv.cfg" in listing or "conda-meta" in listing:
                continue
            for name, is_folder in listing.items():
                if is_folder and not (name.startswith(".") or name in _NOT_WALKED):
                    waiting.append(f"{folder}/{name}")
                elif not is_folder and any(fnmatchcase(name, x) for x in patterns):
                    yield f"{folder}/{name}"

    def find_module(self, module: str, tops: Iterable[str]) -> list[str]:
        """The files that Python runs to import a module from the first of `tops` that has it."""
        parts = [part for part in module.split(".") if part]
        for folder in tops:
            found = []
            for part in parts:
                listing = self.list_folder(folder)
                if f"{part}.py" in listing:
                    found.append(f"{folder}/{part}.py")
                if part not in listing:
                    break
                folder = f"{folder}/{part}"
                if "__init__.py" in self.list_folder(folder):
                    found.append(f"{folder}/__init__.py")
            if found:
                return found
        return []

    def charge(self, size: int) -> bool:
        """Count text that is about to be searched. False if it exceeds the limit."""
        self._bytes += size
        self.is_cut |= self._bytes > BYTES_MAX
        return self._bytes <= BYTES_MAX

    def read(self, path: str, is_source: bool) -> bytes:
        """A file's content. Unless it `is_source`, it must be a script or a compiled program.

        A program outside the first root is an installed tool, full of words that are no variables.
        """
        if not os.path.isfile(path):
            return b""
        with suppress(OSError), open(path, "rb") as file:
            head = file.read(4)
            is_compiled = is_program(head) and path.startswith(self._roots[0])
            if not (is_source or is_compiled or head.startswith(b"#!")):
                return b""
            self._files += 1
            room = PROGRAM_BYTES_MAX - self._program_bytes if is_compiled else FILE_BYTES_MAX
            if self._files > FILES_MAX or self._bytes > BYTES_MAX:
                room = 0
            content = head + file.read(max(0, room))
            self._program_bytes += len(content) * is_compiled
            self.is_cut |= bool(file.read(1))
            return content
        return b""


def is_program(content: bytes) -> bool:
    """Whether a file is a compiled program of Linux or macOS."""
    return content.startswith(_PROGRAM_STARTS)
