"""Tells where this program's modules come from: the standard library, a package of an index, or the
user's own files, which must travel with the function."""

import json
import re
import site
import sys
import sysconfig
from collections.abc import Iterable, Iterator
from functools import cache
from importlib import metadata
from types import ModuleType

_READERS = {".parquet": "pyarrow", ".feather": "pyarrow", ".xlsx": "openpyxl"}
"""The packages that pandas imports only when it reads such a file."""


def list_own_modules() -> list[ModuleType]:
    """List the imported top-level modules that no index has."""
    return [
        module
        for name, module in list(sys.modules.items())
        if "." not in name
        and name not in ("__main__", "econode")
        and name not in sys.stdlib_module_names
        and getattr(module, "__name__", None) == name
        and _is_own(module)
    ]


def _is_own(module: ModuleType) -> bool:
    path = vars(module).get("__file__") or next(iter(vars(module).get("__path__", ())), None)
    if not isinstance(path, str) or path.endswith(".so"):
        return False
    return not path.startswith(_list_installed_folders())


@cache
def _list_installed_folders() -> tuple[str, ...]:
    folders = (*site.getsitepackages(), site.getusersitepackages(), sysconfig.get_path("stdlib"))
    return tuple(f"{each}/" for each in folders)


def name_packages(modules: Iterable[str]) -> set[str]:
    """Name the installed packages that have these modules."""
    tops = {name.partition(".")[0] for name in modules} - sys.stdlib_module_names - {"econode"}
    found = (_map_packages().get(top, ()) for top in tops)
    return {normalize(name) for names in found for name in names}.intersection(list_versions())


def name_readers(packages: Iterable[str], files: Iterable[str]) -> set[str]:
    """Name the packages with which pandas reads files of these names, if it is among `packages`.
    Where pyarrow is installed, pandas stores text differently, so workers get it, too."""
    if "pandas" not in map(read_name, packages):
        return set()
    readers = {reader for name in files for end, reader in _READERS.items() if name.endswith(end)}
    return readers | {"pyarrow"}.intersection(list_versions())


@cache
def _map_packages() -> dict[str, list[str]]:
    return dict(metadata.packages_distributions())


@cache
def list_versions() -> dict[str, str]:
    """Return the versions of the installed packages by name, except those from a folder or URL."""
    return dict(reversed(list(_iterate_versions())))


def _iterate_versions() -> Iterator[tuple[str, str]]:
    for each in metadata.distributions():
        origin, about = json.loads(each.read_text("direct_url.json") or "{}"), each.metadata
        if about["Name"] and not {"dir_info", "vcs_info"}.intersection(origin):
            yield normalize(about["Name"]), about["Version"]


def read_name(requirement: str) -> str:
    """Return the name of the package that a requirement such as `pandas>=3` asks for."""
    return normalize(re.split(r"[^\w.-]", requirement.strip(), maxsplit=1)[0])


def normalize(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()
