"""Inspects the buyer's environment and locks its packages: the slow part of a capture."""

import json
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from econode.errors import Error
from econode.machine import package_index
from econode.machine.environments import decode_lock, lock_installed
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

_PROBE_SECONDS = 60
_PROBE = """
import sys
sys.path[:] = [each for each in sys.path if each]
import json, site, sysconfig
sites, scripts = site.getsitepackages(), [sysconfig.get_path("scripts")]
if site.ENABLE_USER_SITE:
    sites.insert(int(sys.prefix != sys.base_prefix), site.getusersitepackages())
    scripts.append(site.getuserbase() + "/bin")
kind = sys.implementation.name + sys.abiflags
prefix = sys.prefix if sys.prefix != sys.base_prefix else ""
print("\\n" + json.dumps([kind, sys.version_info[:3], prefix, sites, scripts]))
"""


class _Python(NamedTuple):
    kind: str
    version: list[int]
    virtual_prefix: str
    sites: list[str]
    script_folders: list[str]


def describe(
    choice: Choice, folder: str, root: str, variables: Mapping[str, str], watch: Watch
) -> list[str]:
    """Return the encoded description, followed by any warning. Raises Error."""
    description = Description(package_index.MACHINE, NEUTRAL_PREFIX, is_optional=choice.is_optional)
    try:
        owned, foreign = add_conda(description, choice.conda, watch) if choice.conda else ((), ())
        installed = InstalledPackages(root, set(owned), watch)
        installed.left_out |= dict.fromkeys(foreign, "not from conda-forge")
        if choice.python:
            _watch_selection(choice.python, folder, watch)
            python = _probe(choice.python, folder, variables)
            _add_python(description, python, installed)
            _add_paths(description, python, choice)
        if paths := variables.get("PYTHONPATH"):
            absolute = [os.path.join(folder, path) for path in paths.split(":")]
            description.variables["PYTHONPATH"] = ":".join(installed.keep_inside(absolute))
        data = description.encode()
    except (OSError, ValueError, KeyError, subprocess.TimeoutExpired) as error:
        raise _make_error(f"{choice.conda or choice.python} cannot be inspected: {error}") from None
    decode_description(data)
    warnings = [describe_left_out(installed.left_out)] if installed.left_out else []
    return [data.decode(), *warnings]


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


def _add_python(description: Description, python: _Python, installed: InstalledPackages) -> None:
    for site in python.sites:
        installed.add_site(Path(site))
    version = "{}.{}.{}".format(*python.version)
    command, settings = package_index.make_command("compile", version)
    index = sorted((name, value) for name, value in settings.items() if name.startswith("UV_"))
    key = (installed.versions, command, index)
    [text] = get_or_compute(key, lambda _: [lock_installed(installed.versions, version).decode()])
    lock = decode_lock(text.encode())
    locked = {package.name for package in lock.packages}
    for name in installed.versions.keys() - locked:
        installed.left_out[f"{name} {installed.versions[name]}"] = "no wheel in the index"
    description.lock = text
    description.patch = python.version[2]
    description.files = installed.files
    description.scripts = installed.scripts
    description.programs += ["python", "python3", f"python{lock.python}", *installed.scripts]
    description.programs += [
        program for name in sorted(locked) for program in installed.programs[name]
    ]


def _add_paths(description: Description, python: _Python, choice: Choice) -> None:
    if python.virtual_prefix:
        description.prefix = os.path.normpath(python.virtual_prefix)
    folders = [os.path.dirname(choice.python), *python.script_folders]
    aliases = {os.path.normpath(folder) for folder in folders if os.path.isdir(folder)}
    description.aliases = sorted(aliases - {f"{description.prefix}/bin"})
