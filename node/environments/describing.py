"""Inspects the buyer's environment and locks its packages: the slow part of a capture."""

import json
import os
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from econode.errors import Error
from econode.machine import package_index
from econode.machine.environments import decode_lock, find_dependencies, lock_installed
from node.environments import uv_stand_in
from node.environments.captured import CarriedPackage
from node.environments.choosing import Choice
from node.environments.conda_records import add_conda
from node.environments.description import (
    NEUTRAL_PREFIX,
    Description,
    decode_description,
    describe_left_out,
)
from node.environments.installed import InstalledPackages
from node.environments.memo import Watch, get_or_compute

LACKING_MAX = 50
"""An index that lacks more of the installed packages is the wrong one, and none is carried."""
_INSTALLERS = {"pip", "setuptools"}
_PROBE_SECONDS = 60
_PROBE = """
import sys
sys.path[:] = [each for each in sys.path if each]
import json, platform, site, sysconfig
sites, scripts = site.getsitepackages(), [sysconfig.get_path("scripts")]
if site.ENABLE_USER_SITE:
    sites.insert(int(sys.prefix != sys.base_prefix), site.getusersitepackages())
    scripts.append(site.getuserbase() + "/bin")
kind = sys.implementation.name + sys.abiflags
prefix = sys.prefix if sys.prefix != sys.base_prefix else ""
system = [sys.platform, platform.machine().replace("arm64", "aarch64")]
print("\\n" + json.dumps([kind, sys.version_info[:3], prefix, sites, scripts, *system]))
"""


class _Python(NamedTuple):
    kind: str
    version: list[int]
    virtual_prefix: str
    sites: list[str]
    script_folders: list[str]
    system: str
    machine: str

    def is_foreign(self, seller_machine: str) -> bool:
        return (self.system, self.machine) != ("linux", seller_machine)


def describe(
    choice: Choice,
    folder: str,
    sent_folders: Sequence[str],
    variables: Mapping[str, str],
    machine: str,
    watch: Watch,
) -> list[str]:
    """Return the encoded description, the packages to carry as JSON, and notices. Raises Error."""
    machine = machine or package_index.MACHINE
    notices: list[str] = []
    carried = {}
    description = Description(machine, NEUTRAL_PREFIX, is_optional=choice.is_optional)
    try:
        owned, foreign = (
            add_conda(description, choice.conda, watch, notices) if choice.conda else ((), ())
        )
        installed = InstalledPackages(sent_folders, set(owned), watch)
        installed.left_out |= dict.fromkeys(foreign, "not from conda-forge")
        if choice.python:
            _watch_selection(choice.python, folder, watch)
            python = _probe(choice.python, folder, variables)
            lacking = _add_python(description, python, installed, notices)
            carried = _choose_carried(choice, python, installed, lacking, machine)
            description.programs += [x for package in carried.values() for x in package.scripts]
            _add_uv(description, python)
            _add_paths(description, python, choice)
        if paths := variables.get("PYTHONPATH"):
            absolute = [os.path.join(folder, path) for path in paths.split(":")]
            description.variables["PYTHONPATH"] = ":".join(installed.keep_inside(absolute))
        data = description.encode()
    except (OSError, ValueError, KeyError, subprocess.TimeoutExpired) as error:
        raise _make_error(f"{choice.conda or choice.python} cannot be inspected: {error}") from None
    decode_description(data)
    if installed.left_out:
        notices.append(describe_left_out(installed.left_out))
    return [data.decode(), json.dumps(carried), *notices]


def _make_error(detail: str) -> Error:
    return Error("invalid-environment", detail, remedy="repair it, or activate another environment")


def _watch_selection(python: str, folder: str, watch: Watch) -> None:
    """Watch the files that decide which Python starts, also through a version manager's shim."""
    top = Path(python).parent.parent
    for path in (python, top / "pyvenv.cfg", top / "version"):
        watch(str(path))
    for parent in (folder, *Path(folder).parents):
        watch(f"{parent}/.python-version")
        watch(f"{parent}/.tool-versions")


def _probe(program: str, folder: str, variables: Mapping[str, str]) -> _Python:
    process = subprocess.run(
        [program, "-c", _PROBE],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        cwd=folder,
        env={**variables, "PYTHONPATH": ""},
        timeout=_PROBE_SECONDS,
    )
    if process.returncode:
        raise _make_error(f"{program} does not start: {process.stderr.strip()[-200:]}")
    python = _Python(*json.loads(process.stdout.strip().rpartition("\n")[2]))
    if python.kind != "cpython" or python.version < [3, 8]:
        actual = "{} {}.{}".format(python.kind, *python.version)
        raise _make_error(f"expected a standard CPython from 3.8 as {program}, got {actual}")
    return python


def _lock(python: _Python, installed: InstalledPackages, machine: str) -> list[str]:
    """Return the lock, followed by the names of the dependencies that only Linux has."""
    version = "{}.{}.{}".format(*python.version)

    def compute(_: Watch) -> list[str]:
        lock = decode_lock(lock_installed(installed.versions, version, machine, python.system))
        if not python.is_foreign(machine):
            return [lock.encode().decode()]
        needs = installed.list_conditional_needs({package.name for package in lock.packages})
        added = find_dependencies(lock, needs, version, installed.list_names())
        more = decode_lock(lock_installed(added, version, machine, python.system))
        return [lock._replace(packages=lock.packages + more.packages).encode().decode(), *added]

    command, settings = package_index.make_command("compile", version, machine)
    index = sorted((name, value) for name, value in settings.items() if name.startswith("UV_"))
    platform = (python.system, python.machine)
    unindexed_needs = installed.list_conditional_needs(installed.versions)
    key = (installed.versions, installed.list_names(), unindexed_needs, platform, command, index)
    return get_or_compute(key, compute)


def _add_python(
    description: Description, python: _Python, installed: InstalledPackages, notices: list[str]
) -> list[str]:
    """Returns the installed packages whose wheels the index lacks."""
    for site in python.sites:
        installed.add_site(Path(site))
    text, *added = _lock(python, installed, description.machine)
    lock = decode_lock(text.encode())
    locked = {package.name for package in lock.packages}
    installed.left_out |= dict.fromkeys(set(added) - locked, "needed on Linux, but without a wheel")
    if python.is_foreign(description.machine):
        notices.append(f"your Python and packages run as their builds for Linux on {lock.machine}")
        if new := [f"{x} {v}" for x, v, _ in lock.packages if v != installed.versions.get(x)]:
            notices.append(f"only there: {', '.join(new)}")
    description.preferred = sorted(installed.preferred)
    description.lock = text
    description.patch = python.version[2]
    description.files = installed.files
    description.scripts = installed.scripts
    description.programs += ["python", "python3", f"python{lock.python}", *installed.scripts]
    description.programs += [
        program for name in sorted(locked) for program in installed.programs.get(name, ())
    ]
    return sorted(installed.versions.keys() - locked)


def _choose_carried(
    choice: Choice, python: _Python, installed: InstalledPackages, lacking: list[str], machine: str
) -> dict[str, CarriedPackage]:
    """Choose the packages whose files can go along, and note the others as left out."""
    is_isolated = bool(python.virtual_prefix or choice.conda)
    candidates = set(installed.unindexed) if is_isolated or not choice.is_optional else set()
    # A system's Python has many packages of its own, which no project needs.
    if is_isolated and len(lacking) <= LACKING_MAX:
        candidates |= set(lacking) - _INSTALLERS
    carried = {}
    for name in sorted(candidates):
        if package := installed.find_carried(name, python.is_foreign(machine)):
            carried[name] = package
    for name in installed.unindexed - carried.keys():
        installed.left_out[name] = "not from an index"
    for name in lacking - carried.keys():
        installed.left_out[f"{name} {installed.versions[name]}"] = "no wheel in the index"
    return carried


def _add_uv(description: Description, python: _Python) -> None:
    settings = Path(python.virtual_prefix, "pyvenv.cfg")
    is_made_by_uv = bool(python.virtual_prefix) and b"\nuv = " in settings.read_bytes()
    if is_made_by_uv and "uv" not in description.programs:
        description.scripts["uv"] = uv_stand_in.SCRIPT


def _add_paths(description: Description, python: _Python, choice: Choice) -> None:
    if python.virtual_prefix:
        description.prefix = os.path.normpath(python.virtual_prefix)
    folders = [os.path.dirname(choice.python), *python.script_folders]
    aliases = {os.path.normpath(folder) for folder in folders if os.path.isdir(folder)}
    description.aliases = sorted(aliases - {f"{description.prefix}/bin"})
