"""Reads the metadata of installed Python packages: their dependencies and their files.

An Executor uses this to send a function's packages to sellers, the machines that run it.
"""

import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from importlib import metadata
from pathlib import Path
from urllib.parse import unquote, urlsplit

from econode.pool.capture import modules

_COMPILED_SUFFIXES = (".so", ".pyd", ".dylib", ".dll")
_METADATA_FILES = ("METADATA", "entry_points.txt", "top_level.txt")


def list_with_dependencies(names: Iterable[str]) -> set[str]:
    """The installed packages among `names`, with their transitive dependencies on this machine."""
    from packaging.requirements import InvalidRequirement, Requirement

    installed = modules.list_versions()
    visited = set[tuple[str, str]]()
    waiting = [(name, "") for name in names]
    while waiting:
        name, extra = pair = waiting.pop()
        if name not in installed or pair in visited:
            continue
        visited.add(pair)
        for line in metadata.requires(name) or ():
            with suppress(InvalidRequirement):
                needed = Requirement(line)
                if needed.marker is None or needed.marker.evaluate({"extra": extra}):
                    waiting += [
                        (modules.normalize(needed.name), needed_extra)
                        for needed_extra in ("", *needed.extras)
                    ]
    return {name for name, _ in visited}


def is_pure_python(name: str) -> bool:
    """Whether an installed package lists its files, and none of them is compiled code."""
    files = metadata.files(name)
    return bool(files) and not any(
        suffix in _COMPILED_SUFFIXES for path in files or () for suffix in path.suffixes
    )


def list_files(name: str) -> Iterator[tuple[str, Path]]:
    """Yield the files of an installed package, as pairs of the path relative to site-packages and
    the absolute path."""
    for path in metadata.files(name) or ():
        if ".." not in path.parts and path.suffix != ".pyc" and path.name != "direct_url.json":
            yield str(path), Path(path.locate())


def list_metadata(module_paths: Iterable[str]) -> Iterator[tuple[str, Path]]:
    """Yield the metadata files of those packages that the user installed from a folder or a
    repository, and that contain one of `module_paths`. Each comes with its relative name."""
    paths = [Path(name) for name in module_paths]
    for folder in modules.list_own_metadata() if paths else ():
        with suppress(OSError, ValueError, KeyError):
            origin = json.loads((folder / "direct_url.json").read_text())
            record = (folder / "RECORD").read_text().splitlines()
            installed_paths = {folder.parent / line.partition(",")[0] for line in record}
            if origin.get("dir_info", {}).get("editable"):
                installed_paths.add(Path(unquote(urlsplit(origin["url"]).path)))
            ancestors = (ancestor for path in paths for ancestor in (path, *path.parents))
            if not installed_paths.isdisjoint(ancestors):
                metadata_files = (folder / name for name in _METADATA_FILES)
                yield from (
                    (f"{folder.name}/{file.name}", file)
                    for file in metadata_files
                    if file.is_file()
                )
