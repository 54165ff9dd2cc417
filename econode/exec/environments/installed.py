"""Reads the packages of the buyer's Python, and finds those that a seller can install too."""

import hashlib
import os
import re
from base64 import urlsafe_b64encode
from collections.abc import Sequence
from pathlib import Path

from econode.exec.environments.captured import CarriedPackage
from econode.exec.environments.memo import Watch
from econode.machine.environments import normalize
from econode.project.distributions import Distribution

_METADATA = ("METADATA", "entry_points.txt", "top_level.txt", "direct_url.json", "RECORD", "WHEEL")
_OUTSIDE = "outside the folder; `econode exec --include` sends it"
_CONDITIONAL_NEED = re.compile(r"\w[^@;]*;(?!.*extra)")
"""Matches a requirement with a marker, unless it has a URL or belongs to an extra."""


def _read(path: Path) -> str:
    return path.read_text("utf-8", "replace") if path.is_file() else ""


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
        self.packages: dict[str, Distribution] = {}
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

    def list_conditional_needs(self) -> dict[str, list[str]]:
        """Each package's requirements that hold only on some platforms."""
        return {
            name: list(filter(_CONDITIONAL_NEED.match, package.list_requirements()))
            for name, package in self.packages.items()
        }

    def is_portable(self, name: str) -> bool:
        """Whether a copy of a package works on another system or processor."""
        return not self.packages[name].has_platform_tag and self.packages[name].is_pure

    def list_names(self) -> list[str]:
        return sorted({*self.packages, *self._conda_names})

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
                self._add_package(Distribution(info))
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

    def _add_package(self, package: Distribution) -> None:
        name = package.name
        self._handled_entries.update(file for file in package.record if file.endswith(".pth"))
        if not package.has_metadata or name in self.packages:
            return
        self.packages[name] = package
        if not package.origin:
            self.versions[name] = package.version
            self.programs[name] = [os.path.basename(file) for file in package.list_scripts()]
            self._note_shared_files(name, package.site, package.record)
        elif not package.editable_folder:
            self.unindexed.append(name)
        elif self.to_container_path(package.editable_folder):
            self._add_editable(package)
        else:
            self.left_out[f"{name} in {package.editable_folder}"] = _OUTSIDE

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

    def carry(self, name: str) -> CarriedPackage:
        """List the files and scripts of a package's copy."""
        package = self.packages[name]
        if any(file.startswith("..") and "/bin/" not in file for file in package.record):
            self.left_out[f"data files of {name}"] = "outside site-packages"
        return CarriedPackage(str(package.site), package.list_files(), self._read_scripts(package))

    def _add_editable(self, package: Distribution) -> None:
        hooks = [x for x in package.record if "/" not in x and x.endswith((".pth", ".py"))]
        for file in (*hooks, *(f"{package.path.name}/{name}" for name in _METADATA)):
            if text := _read(package.site / file):
                self.files[file] = text
        self.scripts |= self._read_scripts(package)

    def _read_scripts(self, package: Distribution) -> dict[str, str]:
        texts = {}
        for file in package.list_scripts():
            text = _read(package.site / file)
            if text.startswith("#!"):
                texts[os.path.basename(file)] = text
            else:
                self.left_out[os.path.basename(file)] = "compiled here"
        return texts
