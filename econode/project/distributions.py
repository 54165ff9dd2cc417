"""Reads installed Python packages: their versions, their origins, and the files of a copy.

The metadata is read directly, since `importlib.metadata` is many times slower.
"""

import json
import mmap
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

from econode.machine.environments import normalize
from econode.machine.platforms import ELF_MAGIC, GLIBC_SYMBOL_VERSION, PROGRAM_MAGIC, Glibc

METADATA_SUFFIXES = (".dist-info", ".egg-info")
_HEAD_BYTES = 4_096
_LIBRARY = re.compile(r"\.(so|dylib)(\.[0-9]+)*$")
_COMPILER_INPUTS = (".c", ".cc", ".cpp", ".pyx", ".f", ".f90", ".rs")


class Distribution:
    """An installed package, given the `path` of its metadata. Files are relative to its `site`."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.site = path.parent
        # An egg-info may itself be the metadata file. The first of repeated fields counts.
        heads = (self.read(name, _HEAD_BYTES) for name in ("METADATA", "PKG-INFO", ""))
        head = next(filter(None, heads), "")
        fields = dict(reversed(re.findall(r"\n(Name|Version): *(\S+)", f"\n{head}")))
        name, _, rest = path.stem.partition("-")
        self.has_metadata = "Name" in fields
        self.name = normalize(fields.get("Name", name))
        self.version: str = fields.get("Version", rest.partition("-")[0])

    def read(self, name: str, size: int = -1) -> str:
        """The text of a file of the metadata; empty if there is none."""
        with suppress(OSError), open(f"{self.path}/{name}".rstrip("/"), "rb") as file:
            return file.read(size).decode(errors="replace")
        return ""

    @cached_property
    def origin(self) -> dict[str, Any]:
        """The file, folder, URL or repository that the user installed from; empty for an index.

        Packages of conda, rpm and Debian have none, although they name the folder of their build.
        """
        with suppress(ValueError, TypeError):
            origin = dict(json.loads(self.read("direct_url.json")))
            if self.read("INSTALLER").strip() not in ("conda", "rpm", "debian"):
                return origin
        return {}

    @property
    def is_own(self) -> bool:
        """Whether the user installed it from a folder or a repository."""
        return "dir_info" in self.origin or "vcs_info" in self.origin

    @property
    def editable_folder(self) -> str:
        """The folder from which an editable package is imported; empty for other packages."""
        if not self.origin.get("dir_info", {}).get("editable"):
            return ""
        return unquote(urlsplit(self.origin.get("url", "")).path)

    def list_top_level_names(self) -> set[str]:
        """The top-level names that the package installed, such as `numpy`, without suffixes."""
        listed = self.read("RECORD") or self.read("top_level.txt") or self.name.replace("-", "_")
        return set(re.findall(r"\n([^/.,\s]+)", f"\n{listed}")) - {"__pycache__"}

    def has(self, relative: str) -> bool:
        record = f"\n{self.read('RECORD')}"
        return f"\n{relative}," in record or f"\n{relative}/" in record

    def list_requirements(self) -> list[str]:
        from importlib.metadata import PathDistribution

        return PathDistribution(self.path).requires or []

    @cached_property
    def record(self) -> dict[str, str]:
        """All installed files, each with its hash if that is known."""
        import csv  # most commands never need it

        rows = csv.reader(self.read("RECORD").splitlines())
        hashes = {self._make_relative(row[0]): "".join(row[1:2]) for row in rows if row}
        return hashes or dict.fromkeys(self._list_egg_files(), "")

    def _make_relative(self, file: str) -> str:
        """Poetry lists absolute paths. Either side may be spelled through a link, such as lib64."""
        if not os.path.isabs(file):
            return os.path.normpath(file)
        folder, name = os.path.split(file)
        return os.path.relpath(os.path.join(os.path.realpath(folder), name), self.site.resolve())

    def _list_egg_files(self) -> list[str]:
        if lines := self.read("installed-files.txt").splitlines():
            return [os.path.normpath(f"{self.path.name}/{line}") for line in lines]
        sources = list(map(os.path.normpath, self.read("SOURCES.txt").splitlines()))
        if any(source.endswith(_COMPILER_INPUTS) for source in sources):
            return []  # the list lacks the compiler's outputs
        return [source for source in sources if (self.site / source).is_file()]

    def list_scripts(self) -> list[str]:
        outside = (file for file in self.record if file.startswith(".."))
        return [file for file in outside if os.path.dirname(file).endswith("/bin")]

    def list_files(self) -> list[str]:
        """The files of a copy. direct_url.json stays, since it may hold a repository's password."""
        return [
            file
            for file in self.record
            if not file.startswith(("..", "/"))
            and "__pycache__" not in file
            and file != f"{self.path.name}/direct_url.json"
            and (self.site / file).is_file()
        ]

    @property
    def has_platform_tag(self) -> bool:
        """Whether its wheel was made for one system."""
        tags = re.findall(r"(?m)^Tag: *(\S+)", self.read("WHEEL"))
        return not all(tag.endswith("-any") for tag in tags)

    @property
    def is_pure(self) -> bool:
        """Whether its files are known, and none of them is compiled code."""
        if not self.record or any(map(_LIBRARY.search, self.record)):
            return False
        return not (self.has_platform_tag and any(self._find_files(PROGRAM_MAGIC)))

    def find_needed_glibc(self) -> Glibc:
        """The oldest glibc that loads its compiled files. A local build's tag does not tell."""
        minors = [0]
        for path in () if self.is_pure else self._find_files((ELF_MAGIC,)):
            with (
                path.open("rb") as file,
                mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content,
            ):
                minors += map(int, GLIBC_SYMBOL_VERSION.findall(content))
        return 2, max(minors)

    def _find_files(self, beginnings: tuple[bytes, ...]) -> Iterator[Path]:
        for name in self.record:
            with suppress(OSError), (self.site / name).open("rb") as file:
                if file.read(4) in beginnings:
                    yield self.site / name


def list_with_dependencies(names: Iterable[str], installed: Mapping[str, Distribution]) -> set[str]:
    """The installed packages among `names`, with their transitive dependencies on this machine."""
    from packaging.requirements import InvalidRequirement, Requirement

    visited = set[tuple[str, str]]()
    waiting = [(name, "") for name in names]
    while waiting:
        name, extra = pair = waiting.pop()
        if name not in installed or pair in visited:
            continue
        visited.add(pair)
        for line in installed[name].list_requirements():
            with suppress(InvalidRequirement):
                needed = Requirement(line)
                if needed.marker is None or needed.marker.evaluate({"extra": extra}):
                    waiting += [(normalize(needed.name), each) for each in ("", *needed.extras)]
    return {name for name, _ in visited}
