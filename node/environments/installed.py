"""Reads the packages of the buyer's Python, and finds those that a seller can install too."""

import csv
import json
import os
import re
from pathlib import Path
from urllib.parse import unquote, urlsplit

from econode.machine.environments import normalize
from node.environments.memo import Watch

_METADATA = ("METADATA", "entry_points.txt", "top_level.txt", "direct_url.json", "RECORD", "WHEEL")
_OUTSIDE = "outside the folder"


def _read(path: Path) -> str:
    return path.read_text("utf-8", "replace") if path.is_file() else ""


def _read_field(text: str, name: str) -> str:
    matched = re.search(rf"(?m)^{name}: *(\S+)", text)
    return matched[1] if matched else ""


class InstalledPackages:
    """The packages of one Python. `from_conda` are the names of conda's own entries in its site."""

    def __init__(self, folder: str, from_conda: set[str], watch: Watch) -> None:
        self._folder = folder
        self._watch = watch
        self._handled_entries = set(from_conda)
        self._seen: set[str] = set()
        self.versions: dict[str, str] = {}
        """The version of each package that came from an index, by name."""
        self.programs: dict[str, list[str]] = {}
        self.files: dict[str, str] = {}
        self.scripts: dict[str, str] = {}
        self.left_out: dict[str, str] = {}
        """The reason for each package or path that a seller cannot reproduce."""

    def to_container_path(self, path: str) -> str:
        """The container's path for a path within the folder; empty for any other."""
        real = Path(self._folder, path).resolve()
        top = Path(self._folder).resolve()
        if real.is_relative_to(top):
            return str(self._folder / real.relative_to(top))
        return ""

    def keep_inside(self, paths: list[str]) -> list[str]:
        """Locate the paths within the folder, and note the other ones as left out."""
        for path in paths:
            if not self.to_container_path(path) and Path(self._folder, path).exists():
                self.left_out[path] = _OUTSIDE
        return list(filter(None, map(self.to_container_path, paths)))

    def add_site(self, site: Path) -> None:
        """Read a site folder. Packages of earlier ones take precedence."""
        self._watch(str(site))
        for info in sorted([*site.glob("*.dist-info"), *site.glob("*.egg-info")]):
            if info.name not in self._handled_entries:
                self._add_package(info)
        for path in sorted(site.glob("*.pth")):
            self._watch(str(path))
            if path.name not in self._handled_entries:
                self._add_path_file(path)

    def _add_path_file(self, path: Path) -> None:
        lines = [line.rstrip() for line in _read(path).splitlines()]
        entries = [
            line for line in lines if line and not line.startswith(("#", "import ", "import\t"))
        ]
        if inside := self.keep_inside([str(path.parent / entry) for entry in entries]):
            self.files[path.name] = "\n".join(inside) + "\n"

    def _add_package(self, info: Path) -> None:
        metadata = _read(info / "METADATA") or _read(info / "PKG-INFO") or _read(info)
        name = normalize(_read_field(metadata, "Name"))
        record = [row[0] for row in csv.reader(_read(info / "RECORD").splitlines()) if row]
        self._handled_entries.update(file for file in record if file.endswith(".pth"))
        if not name or name in self._seen:
            return
        self._seen.add(name)
        scripts = [
            entry
            for entry in record
            if entry.startswith("..") and os.path.dirname(entry).endswith("/bin")
        ]
        origin = json.loads(_read(info / "direct_url.json") or "{}")
        if not origin:
            self.versions[name] = _read_field(metadata, "Version")
            self.programs[name] = [os.path.basename(file) for file in scripts]
        elif not origin.get("dir_info", {}).get("editable"):
            self.left_out[name] = "not from an index"
        elif self.to_container_path(unquote(urlsplit(origin["url"]).path)):
            self._add_editable(info, record, scripts)
        else:
            self.left_out[name] = _OUTSIDE

    def _add_editable(self, info: Path, record: list[str], scripts: list[str]) -> None:
        hooks = [entry for entry in record if "/" not in entry and entry.endswith((".pth", ".py"))]
        for file in (*hooks, *(f"{info.name}/{name}" for name in _METADATA)):
            if text := _read(info.parent / file):
                self.files[file] = text
        for file in scripts:
            text = _read(info.parent / file)
            if text.startswith("#!"):
                self.scripts[os.path.basename(file)] = text
            else:
                self.left_out[os.path.basename(file)] = "compiled here"
