"""Reads the packages of the buyer's Python, and finds those that a seller can install too."""

import csv
import hashlib
import json
import os
import re
from base64 import urlsafe_b64encode
from collections.abc import Collection, Sequence
from pathlib import Path
from urllib.parse import unquote, urlsplit

from econode.machine.environments import normalize
from node.environments.captured import CarriedPackage
from node.environments.memo import Watch

_METADATA = ("METADATA", "entry_points.txt", "top_level.txt", "direct_url.json", "RECORD", "WHEEL")
_OUTSIDE = "outside the folder; --include sends it"
_CONDITIONAL_NEED = re.compile(r"(?m)^Requires-Dist: (\w[^@;\n]*;.*)")
_COMPILED = re.compile(r"\.(so|dylib)(\.[0-9]+)*$")


def _read(path: Path) -> str:
    return path.read_text("utf-8", "replace") if path.is_file() else ""


def _read_field(text: str, name: str) -> str:
    matched = re.search(rf"(?m)^{name}: *(\S+)", text)
    return matched[1] if matched else ""


def _read_record(info: Path) -> dict[str, str]:
    """The hash of each of a package's files, by its path relative to the site folder."""
    rows = csv.reader(_read(info / "RECORD").splitlines())
    return {row[0]: "".join(row[1:2]) for row in rows if row}


def _list_scripts(record: dict[str, str]) -> list[str]:
    return [x for x in record if x.startswith("..") and os.path.dirname(x).endswith("/bin")]


class InstalledPackages:
    """The packages of one Python. `from_conda` are the names of conda's own entries in its site."""

    def __init__(self, sent_folders: Sequence[str], from_conda: set[str], watch: Watch) -> None:
        self._sent_folders = sent_folders
        self._folder = sent_folders[0]
        self._watch = watch
        self._conda_names = {
            normalize(entry.partition("-")[0]) for entry in from_conda if entry.endswith("-info")
        }
        self._handled_entries = set(from_conda)
        self._first_claims: dict[tuple[Path, str], tuple[str, str]] = {}
        """By site and path: the first package that lists the file, and the hash that it lists."""
        self.infos: dict[str, Path] = {}
        """The metadata folder of each package, by name."""
        self.preferred: set[str] = set()
        self.unindexed: list[str] = []
        """The packages that came from a file, a URL or a repository."""
        self.versions: dict[str, str] = {}
        """The version of each package that came from an index, by name."""
        self.programs: dict[str, list[str]] = {}
        self.files: dict[str, str] = {}
        self.scripts: dict[str, str] = {}
        self.left_out: dict[str, str] = {}
        """The reason for each package or path that a seller cannot reproduce."""

    def list_conditional_needs(self, locked: Collection[str]) -> list[str]:
        """The requirements of the other packages that hold only on some platforms."""
        texts = (_read(info / "METADATA") for x, info in self.infos.items() if x not in locked)
        needs = (need for text in texts for need in _CONDITIONAL_NEED.findall(text))
        return sorted(need for need in needs if "extra" not in need.partition(";")[2])

    def list_names(self) -> list[str]:
        return sorted({*self.infos, *self._conda_names})

    def to_container_path(self, path: str) -> str:
        """The container's path for a path within the sent folders; empty for any other."""
        real = Path(self._folder, path).resolve()
        for folder in self._sent_folders:
            top = Path(folder).resolve()
            if real.is_relative_to(top):
                return str(folder / real.relative_to(top))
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
        record = _read_record(info)
        self._handled_entries.update(file for file in record if file.endswith(".pth"))
        if not name or name in self.infos:
            return
        self.infos[name] = info
        scripts = _list_scripts(record)
        origin = json.loads(_read(info / "direct_url.json") or "{}")
        if not origin:
            self.versions[name] = _read_field(metadata, "Version")
            self.programs[name] = [os.path.basename(file) for file in scripts]
            self._note_shared_files(name, info.parent, record)
        elif not origin.get("dir_info", {}).get("editable"):
            self.unindexed.append(name)
        elif self.to_container_path(unquote(urlsplit(origin["url"]).path)):
            self._add_editable(info, list(record), scripts)
        else:
            self.left_out[f"{name} in {unquote(urlsplit(origin['url']).path)}"] = _OUTSIDE

    def _note_shared_files(self, name: str, site: Path, record: dict[str, str]) -> None:
        """Where two packages list different contents for a file, prefer the one on the disk."""
        for file, digest in record.items():
            rival, rival_digest = self._first_claims.setdefault((site, file), (name, digest))
            if digest != rival_digest and (site / file).is_file():
                with (site / file).open("rb") as content:
                    actual = urlsafe_b64encode(hashlib.file_digest(content, "sha256").digest())
                owners = {digest: name, rival_digest: rival}
                if owner := owners.get(f"sha256={actual.decode().rstrip('=')}"):
                    self.preferred.add(owner)

    def find_carried(self, name: str, is_foreign: bool) -> CarriedPackage | None:
        """A package's files; None if they are unknown, or compiled for another system."""
        info = self.infos[name]
        record = _read_record(info)
        tag = _read_field(_read(info / "WHEEL"), "Tag")
        is_compiled = not tag.endswith("-any") or any(map(_COMPILED.search, record))
        if not record or (is_foreign and is_compiled):
            return None
        if any(file.startswith("..") and "/bin/" not in file for file in record):
            self.left_out[f"data files of {name}"] = "outside site-packages"
        # direct_url.json may hold the password of a repository.
        files = [
            file
            for file in map(os.path.normpath, record)
            if not file.startswith(("..", "/"))
            and "__pycache__" not in file
            and file != f"{info.name}/direct_url.json"
        ]
        return CarriedPackage(
            str(info.parent), files, self._read_scripts(info, _list_scripts(record))
        )

    def _add_editable(self, info: Path, record: list[str], scripts: list[str]) -> None:
        hooks = [entry for entry in record if "/" not in entry and entry.endswith((".pth", ".py"))]
        for file in (*hooks, *(f"{info.name}/{name}" for name in _METADATA)):
            if text := _read(info.parent / file):
                self.files[file] = text
        self.scripts |= self._read_scripts(info, scripts)

    def _read_scripts(self, info: Path, scripts: list[str]) -> dict[str, str]:
        texts = {}
        for file in scripts:
            text = _read(info.parent / file)
            if text.startswith("#!"):
                texts[os.path.basename(file)] = text
            else:
                self.left_out[os.path.basename(file)] = "compiled here"
        return texts
