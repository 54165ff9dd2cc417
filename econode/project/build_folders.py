"""Recognises the folders that a build tool fills, the programs in them, and tools' caches.

Only this machine's files say what a folder is. Paths are relative to the project.
"""

import os
import stat
from collections.abc import Callable
from contextlib import suppress
from functools import cache

from econode.exec.formats.manifest import list_parents
from econode.project.build_state import is_build_state
from econode.project.saved_models import is_model
from econode.text.patterns import compile_later

_MARKS = (b"CMakeCache.txt", b"build.ninja", b"config.status", b".rustc_info.json")
"""The files that a tool writes at the top of its build folder, whatever that is called."""
_RECIPES = {
    b"target": (b"Cargo.toml", b"pom.xml", b"build.sbt"),
    b"build": (b"build.gradle", b"build.gradle.kts", b"Makefile", b"CMakeLists.txt", b"setup.py"),
    b"_build": (b"dune-project", b"mix.exs", b"rebar.config"),
    b".build": (b"Package.swift",),
    b"dist-newstyle": (b"cabal.project",),
    b"zig-out": (b"build.zig",),
}
"""By the usual name of a build folder, the files beside it that tell its tool how to fill it."""
_WORKING_FILES = compile_later(
    rb"(^|/)(\.|(deps|incremental|build|tmp|Testing|meson-logs|maven-status|maven-archiver"
    rb"|generated(-test)?-sources|intermediates|[^/]+\.p)(/|$))"
)
"""The parts of a build folder that only its tool reads, which knows whether they are current."""
_MAGICS_BY_SUFFIX = {
    b".jar": b"PK",
    b".war": b"PK",
    b".exe": b"MZ",
    b".dll": b"MZ",
    b".beam": b"FOR1",
}
_PROGRAM_MAGICS = (b"\x7fELF", b"!<arch>\n", b"\0asm", b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe")
_CACHE = compile_later(
    rb"(?i)(^|/)(\.[^/]*cache[^/]*|__(pycache|marimo)__|\.(hypothesis|gradle|turbo|rhistory))(/|$)"
    rb"|(^|/)\.(ipynb_checkpoints|virtual_documents)/|\.(pyc|nbi|nbc|tsbuildinfo)$"
)


class BuildFolders:
    """`locate` gives a path's location. A project's tops, such as `working_folder`, hold sources
    too, and so are never build folders. Unless it `trusts_names`, only a tool's marks count."""

    def __init__(
        self, locate: Callable[[bytes], bytes], working_folder: bytes, trusts_names: bool = True
    ) -> None:
        self._recipes = _RECIPES if trusts_names else {}
        self._locate = locate
        self._is_build_folder = cache(self._has_marks)
        self._tops = set(list_parents(working_folder))

    def _has_marks(self, folder: bytes) -> bool:
        parent, name = os.path.split(folder)
        marks = [os.path.join(folder, mark) for mark in _MARKS]
        marks += [os.path.join(parent, recipe) for recipe in self._recipes.get(name, ())]
        return folder not in self._tops and any(map(self._has_content, marks))

    def _has_content(self, path: bytes) -> bool:
        """A seller may deliver an empty file unasked, so that proves nothing."""
        with suppress(OSError):
            return os.path.getsize(self._locate(path)) > 0
        return False

    def _find_inner_path(self, path: bytes) -> bytes | None:
        """A path as seen from the outermost build folder around it; None if there is none."""
        folder = next(filter(self._is_build_folder, reversed(list_parents(path))), None)
        return None if folder is None else path[len(folder) + 1 :]

    def is_working_file(self, path: bytes) -> bool:
        """Whether only a tool reads a path: a cache, or the state in a build folder."""
        if _CACHE.search(path):
            return True
        if (inner := self._find_inner_path(path)) is None or is_model(os.fsdecode(inner)):
            return False
        return bool(_WORKING_FILES.search(inner) or is_build_state(inner))

    def is_program(self, path: bytes) -> bool:
        """Whether this machine has a compiled program or library there, in a build folder."""
        if self._find_inner_path(path) is None or self.is_working_file(path):
            return False
        location = self._locate(path)
        with suppress(OSError):
            if stat.S_ISREG(os.lstat(location).st_mode):
                with open(location, "rb") as file:
                    head = file.read(8)
                suffix = os.path.splitext(path)[1]
                return head.startswith(_MAGICS_BY_SUFFIX.get(suffix, _PROGRAM_MAGICS))
        return False
