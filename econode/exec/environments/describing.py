"""Inspects the buyer's environment and locks its packages: the slow part of a capture."""

import json
import os
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from econode.errors import Error
from econode.exec.environments.captured import CarriedPackage
from econode.exec.environments.choosing import ChosenEnvironment
from econode.exec.environments.description import (
    NEUTRAL_PREFIX,
    Description,
    decode_description,
    describe_left_out,
)
from econode.exec.environments.installed import InstalledPackages
from econode.exec.environments.lock_files import LockFile, Platform, read_pixi_lock, read_uv_lock
from econode.exec.environments.memo import Watch, get_or_compute
from econode.exec.environments.translating import WheelTranslation
from econode.exec.formats.container_paths import is_system_path, is_within
from econode.machine import package_index
from econode.machine.environments import Lock, Package, decode_lock
from econode.project.locking import list_lacking, lock_versions
from econode.project.target import TargetPlatform

LACKING_MAX = 50
"""An index that lacks more of the installed packages is the wrong one, and none is carried."""
_INSTALLERS = {"pip", "setuptools"}
_PROBE_SECONDS = 60
_PROBE = """
import sys
sys.path[:] = [each for each in sys.path if each]
import json, os, platform, site, sysconfig
sites, scripts = site.getsitepackages(), [sysconfig.get_path("scripts")]
if site.ENABLE_USER_SITE:
    sites.insert(int(sys.prefix != sys.base_prefix), site.getusersitepackages())
    scripts.append(site.getuserbase() + "/bin")
kind = sys.implementation.name + sys.abiflags
prefix = sys.prefix if sys.prefix != sys.base_prefix else ""
system = [sys.platform, platform.machine().replace("arm64", "aarch64")]
base = os.path.realpath(getattr(sys, "_base_executable", "") or sys.executable)
if prefix and base.startswith(os.path.realpath(prefix) + "/"):  # the environment has a copy
    base = os.path.realpath("%s/bin/python%d.%d" % (sys.base_prefix, *sys.version_info[:2]))
print("\\n" + json.dumps([kind, sys.version_info[:3], prefix, sites, scripts, *system, base]))
"""


class _Python(NamedTuple):
    kind: str
    version: list[int]
    virtual_prefix: str
    sites: list[str]
    script_folders: list[str]
    system: str
    machine: str
    interpreter: str = ""
    """The real path of the Python that an environment was made from."""

    @property
    def platform(self) -> Platform:
        return Platform(self.system, self.machine, "{}.{}.{}".format(*self.version))

    def is_foreign(self, seller_machine: str) -> bool:
        return (self.system, self.machine) != ("linux", seller_machine)


def describe(
    choice: ChosenEnvironment,
    folder: str,
    sent_folders: Sequence[str],
    variables: Mapping[str, str],
    target: TargetPlatform,
    watch: Watch,
) -> list[str]:
    """Return the encoded description, the packages to carry as JSON, and notices. Raises Error."""
    notices: list[str] = []
    carried = {}
    description = Description(target.machine, NEUTRAL_PREFIX, is_optional=choice.is_optional)
    try:
        owned, foreign = set[str](), list[str]()
        if choice.conda:
            from econode.exec.environments.conda.conda_records import add_conda

            owned, foreign = add_conda(description, choice.conda, target, watch, notices)
        installed = InstalledPackages(sent_folders, owned, watch)
        installed.left_out |= dict.fromkeys(
            foreign, "from a channel that the seller does not allow"
        )
        if choice.python:
            _watch_selection(choice.python, folder, watch)
            python = _probe(choice.python, folder, variables)
            sites = python.sites
            if target.has_own_system and not choice.conda:
                sites = _use_own_system(description, python)
            for site in () if choice.is_bare else sites:
                installed.add_site(Path(site))
            if python.is_foreign(target.machine):
                folders = [Path(folder), *Path(folder).parents]
                folders = [each for each in folders if each.is_relative_to(sent_folders[0])]
                lock_file = _read_lock_file(choice, python, folders, target, watch, notices)
                lock = _translate(python, installed, target, lock_file, notices)
            else:
                lock = _lock(python, installed, target)
            carried = _choose_carried(choice, python, installed, lock, target)
            wheels = tuple(package for package in lock.packages if package.name not in carried)
            _add_python(description, python, installed, lock._replace(packages=wheels))
            description.glibc = target.glibc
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
    return [data.decode(), json.dumps(carried), *dict.fromkeys(notices)]


def _use_own_system(description: Description, python: _Python) -> list[str]:
    """Use this machine's Python. Returns the folders of packages that its system does not bring."""
    description.interpreter = python.interpreter
    own = [python.virtual_prefix] if python.virtual_prefix else []
    others = [site for site in python.sites if is_within(site, *own) or not is_system_path(site)]
    description.sees_system_packages = others != python.sites
    return others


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


def _read_lock_file(
    choice: ChosenEnvironment,
    python: _Python,
    folders: list[Path],
    target: TargetPlatform,
    watch: Watch,
    notices: list[str],
) -> LockFile:
    """The project's choice of wheels. `folders` lead from the working folder to its root."""
    home = python.platform
    there = Platform("linux", target.machine, home.python)
    if choice.conda:
        found = read_pixi_lock(choice.conda, home.subdir, there.subdir, watch, notices)
        return LockFile(found.name, found.versions, found.needs)
    if not python.virtual_prefix:
        return LockFile()
    folders = [Path(python.virtual_prefix).parent, *folders]
    return read_uv_lock(folders, home, there, watch, notices)


def _describe_index(python: _Python, target: TargetPlatform) -> object:
    """The part of a lock's cache key that says which index is asked, and for which platform."""
    command, settings = package_index.make_command(
        "compile", python.platform.python, target.machine, glibc=target.glibc
    )
    return command, sorted(item for item in settings.items() if item[0].startswith("UV_"))


def _encode_lock(python: _Python, target: TargetPlatform, packages: list[Package]) -> str:
    return Lock("{}.{}".format(*python.version), target.machine, tuple(packages)).encode().decode()


def _lock(python: _Python, installed: InstalledPackages, target: TargetPlatform) -> Lock:
    def compute(_: Watch) -> list[str]:
        packages = lock_versions(installed.versions, python.platform.python, target)
        return [_encode_lock(python, target, packages)]

    [text] = get_or_compute((installed.versions, _describe_index(python, target)), compute)
    return decode_lock(text.encode())


def _translate(
    python: _Python,
    installed: InstalledPackages,
    target: TargetPlatform,
    lock_file: LockFile,
    notices: list[str],
) -> Lock:
    translation = WheelTranslation(
        python.platform,
        target._replace(channels=(), lacking=()),  # these change no wheel
        installed.versions,
        installed.list_names(),
        list(filter(installed.is_portable, installed.versions)),
        installed.list_conditional_needs(),
        lock_file,
    )

    def compute(_: Watch) -> list[str]:
        packages, lacking = translation.lock()
        return [_encode_lock(python, target, packages), *lacking]

    text, *lacking = get_or_compute((translation, _describe_index(python, target)), compute)
    lock = decode_lock(text.encode())
    installed.left_out |= dict.fromkeys(lacking, "needed on Linux, but without a wheel")
    notices += translation.list_notices(lock.packages)
    return lock


def _add_python(
    description: Description, python: _Python, installed: InstalledPackages, lock: Lock
) -> None:
    description.preferred = sorted(installed.preferred)
    description.lock = lock.encode().decode()
    description.patch = python.version[2]
    description.files = installed.files
    description.scripts = installed.scripts
    description.programs += ["python", "python3", f"python{lock.python}", *installed.scripts]
    for package in lock.packages:
        description.programs += installed.programs.get(package.name, ())


def _choose_carried(
    choice: ChosenEnvironment,
    python: _Python,
    installed: InstalledPackages,
    lock: Lock,
    target: TargetPlatform,
) -> dict[str, CarriedPackage]:
    """Choose the packages whose files can go along, and note the others as left out.

    A package that only the seller lacks stays in the lock if it cannot go. The seller reports it.
    """
    lacking = list_lacking(installed.versions, lock.packages)
    lacking_there = (installed.versions.keys() & target.lacking).difference(lacking)
    is_isolated = bool(python.virtual_prefix or choice.conda)
    candidates: set[str] = set()
    if is_isolated or choice.is_typed or not choice.is_optional:
        candidates.update(installed.unindexed)
        if len(lacking_there) <= LACKING_MAX:
            candidates |= lacking_there - _INSTALLERS
    # A system's Python has many packages of its own, which no project needs.
    if is_isolated and len(lacking) <= LACKING_MAX:
        candidates |= set(lacking) - _INSTALLERS
    obstacles = {name: _find_obstacle(name, python, installed, target) for name in candidates}
    carried = {name: installed.carry(name) for name in sorted(candidates) if not obstacles[name]}
    for name in {*installed.unindexed, *lacking} - carried.keys():
        reason = "no wheel in the index" if name in lacking else "not from an index"
        if name in obstacles:
            reason += f", and {obstacles[name]}"
        installed.left_out[f"{name} {installed.packages[name].version}"] = reason
    return carried


def _find_obstacle(
    name: str, python: _Python, installed: InstalledPackages, target: TargetPlatform
) -> str:
    """Why a copy of a package would not work at the seller; empty if no reason is known."""
    package = installed.packages[name]
    if not package.record:
        return "without a list of its files"
    if python.is_foreign(target.machine) and not installed.is_portable(name):
        return "compiled for another platform"
    needed = package.find_needed_glibc()
    if needed > target.glibc and not target.has_own_system:
        return "compiled for glibc {}.{}, while the seller has {}.{}".format(*needed, *target.glibc)
    return ""


def _add_uv(description: Description, python: _Python) -> None:
    settings = Path(python.virtual_prefix, "pyvenv.cfg")
    is_made_by_uv = bool(python.virtual_prefix) and b"\nuv = " in settings.read_bytes()
    if is_made_by_uv and "uv" not in description.programs:
        from econode.exec.environments import uv_stand_in

        description.scripts["uv"] = uv_stand_in.SCRIPT


def _add_paths(description: Description, python: _Python, choice: ChosenEnvironment) -> None:
    if python.virtual_prefix:
        description.prefix = os.path.normpath(python.virtual_prefix)
    folders = [os.path.dirname(choice.python), *python.script_folders]
    aliases = {os.path.normpath(folder) for folder in folders if os.path.isdir(folder)}
    description.aliases = sorted(aliases - {f"{description.prefix}/bin"})
