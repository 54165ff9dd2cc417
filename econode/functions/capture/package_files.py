"""Archives the files that a function's packages need on a seller, beside sources and wheels.

An Executor sends the source of the user's own packages to sellers. Such a package's data files are
sent too, if its source mentions a way to find them, such as `__file__`. Files that are private or
too large are not sent; a call that needs one then runs on the buyer's machine.
"""

import io
import os
import re
import sys
import zipfile
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import lru_cache
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from econode.errors import Error
from econode.formats.folder_listing import FOLDER, FolderEntry
from econode.functions.capture import modules
from econode.functions.capture.offer_listing import read_entry, walk_offered
from econode.functions.capture.offer_rules import OfferRules
from econode.project.environment_secrets import Secrets, contains_credentials
from econode.runtime.carried_files import OWN, SITE, Carried
from econode.runtime.own_modules import Source

BYTES_MAX, ENTRIES_MAX = 24 << 20, 2_000
"""Limits for one package. A sandbox unpacks the files within its limit of disk space."""
_METADATA_FILES = ("METADATA", "entry_points.txt", "top_level.txt")
_USES_DATA_FILES = re.compile(r"__file__|__path__|resources|pkgutil")
_USES_METADATA = re.compile(r"metadata|pkg_resources")


class PackageData(NamedTuple):
    """The folders of the user's packages, and the current size and mtime of each file in them."""

    folders: tuple[str, ...] = ()
    files: tuple[tuple[str, FolderEntry], ...] = ()


class PackageFiles:
    """Finds the data files of the user's packages for one Executor."""

    def __init__(self) -> None:
        self._too_large: set[str] = set()

    def find(self, sources: Mapping[str, Source]) -> PackageData:
        top_level_names = {
            name.partition(".")[0]
            for name, source in sources.items()
            if _uses_data_files(source.text)
        }
        # Skip namespace packages: a folder without `__init__.py` is usually just a folder of the
        # project that happens to hold a module.
        packages = (
            sources[top] for top in sorted(top_level_names & sources.keys()) if sources[top].path
        )
        folders = (folder for package in packages for folder in package.folders or ())
        listed = {folder: files for folder in folders if (files := self._list(folder))}
        return PackageData(
            tuple(listed), tuple(file for files in listed.values() for file in files)
        )

    def _list(self, folder: str) -> list[tuple[str, FolderEntry]]:
        """List the files in a package's folder. Returns none if they exceed the limits, or if the
        folder is the whole project, that is, it contains the script or the working folder."""
        script = getattr(sys.modules["__main__"], "__file__", None) or ""
        is_project = any(
            Path(os.path.abspath(path)).is_relative_to(folder) for path in ("", script)
        )
        if is_project or folder in self._too_large:
            return []
        paths = list(islice(walk_offered(OfferRules(folder, (folder,))), ENTRIES_MAX + 1))
        files = [
            (path, entry)
            for path in sorted(paths)
            if (entry := read_entry(path)) and entry != FOLDER
        ]
        if len(paths) > ENTRIES_MAX or sum(entry.size for _, entry in files) > BYTES_MAX:
            self._too_large.add(folder)
            return []
        return files


@lru_cache(4_096)
def _uses_data_files(text: str) -> bool:
    return bool(_USES_DATA_FILES.search(text))


def _list_metadata(module_paths: Iterable[str]) -> Iterator[tuple[str, Path]]:
    """Yield the metadata files of the user's own packages that contain one of `module_paths`.
    Each comes with its relative name."""
    ancestors = {each for path in map(Path, module_paths) for each in (path, *path.parents)}
    for package in modules.list_own_packages() if ancestors else ():
        paths = {package.site / file for file in package.record}
        if package.editable_folder:
            paths.add(Path(package.editable_folder))
        if paths & ancestors:
            files = (package.path / name for name in _METADATA_FILES)
            yield from ((f"{package.path.name}/{x.name}", x) for x in files if x.is_file())


def pack_files(
    data: PackageData, sources: Mapping[str, Source], carried: Collection[str], secrets: Secrets
) -> Carried:
    """Build a ZIP archive of data files and metadata. Raises Error or OSError.

    `carried` names the installed packages that are included whole.
    """
    members = {f"{OWN}{path}": Path(path).read_bytes() for path, _ in data.files}
    members = {
        name: content
        for name, content in members.items()
        if not contains_credentials(content, secrets)
    }
    metadata_readers = (
        source.path
        for source in sources.values()
        if source.path and _USES_METADATA.search(source.text)
    )
    members |= {
        f"{SITE}/{name}": path.read_bytes() for name, path in _list_metadata(metadata_readers)
    }
    for package in sorted(carried):
        installed = modules.list_packages()[package]
        files = [(name, installed.site / name) for name in installed.list_files()]
        if sum(path.stat().st_size for _, path in files) > BYTES_MAX:
            detail = f"{package} has no wheel, and its files take more than {BYTES_MAX >> 20} MiB"
            raise Error("cannot-lock", detail, remedy="put a wheel of it into an index")
        members |= {f"{SITE}/{name}": path.read_bytes() for name, path in files}
    if not members:
        return Carried()
    with zipfile.ZipFile(stream := io.BytesIO(), "w") as archive:
        for name in sorted(members):
            # No timestamp, so that the cache key stays the same.
            archive.writestr(zipfile.ZipInfo(name), members[name])
    return Carried(stream.getvalue(), data.folders)
