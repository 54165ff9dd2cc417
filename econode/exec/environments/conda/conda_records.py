"""Reads the packages and variables of the buyer's conda environment."""

import json
import re
from pathlib import Path

from econode.errors import Error
from econode.exec.environments.conda.conda_solving import (
    name_subdir,
    parse_package,
    parse_record,
    solve,
)
from econode.exec.environments.description import (
    CHANNEL_REMEDY,
    DEFAULT_CHANNEL,
    CondaPackage,
    Description,
)
from econode.exec.environments.lock_files import LockFile, list_deviations, read_pixi_lock
from econode.exec.environments.memo import Watch
from econode.project.target import TargetPlatform

_NEEDS_GLIBC = re.compile(r"__glibc *>=2\.([0-9]+)")
_IN_SITE = re.compile(r"site-packages/([^/]+)")


def add_conda(
    description: Description, prefix: str, target: TargetPlatform, watch: Watch, notices: list[str]
) -> tuple[set[str], list[str]]:
    """Add the packages of the channels that the seller allows to `description`. Raises Error.

    Returns the names that conda owns in site-packages, and the packages from other channels.
    """
    state = Path(prefix, "conda-meta", "state")
    watch(str(state.parent))
    watch(str(state))
    owned: set[str] = set()
    needed = {"python", "r-base"}
    foreign = []
    glibc_minors = [0]
    dependencies: dict[str, set[str]] = {}
    for path in sorted(state.parent.glob("*.json")):
        record = json.loads(path.read_bytes())
        files = record.get("files", ())
        owned.update(matched[1] for matched in map(_IN_SITE.search, files) if matched)
        if package := parse_package(record.get("url") or "", record.get("sha256") or "", target):
            description.conda.append(package)
            glibc_minors += map(int, _NEEDS_GLIBC.findall(" ".join(record.get("depends", ()))))
            description.programs += [
                file.removeprefix("bin/") for file in files if file.startswith("bin/")
            ]
            dependencies[record["name"]] = set(map(_parse_name, record.get("depends", ())))
            needed |= dependencies[record["name"]]
        else:
            foreign.append(record["name"])
    # Packages from other channels can be left out, unless they are needed or there are no others.
    missing = sorted(needed.intersection(foreign) if description.conda else foreign)
    if missing:
        allowed = " or ".join([DEFAULT_CHANNEL, *target.channels])
        raise Error(
            "invalid-environment",
            f"expected packages of {allowed} in {prefix}, got other builds of"
            f" {', '.join(missing[:4])}",
            remedy="create it with `--override-channels -c conda-forge`, or use a venv;"
            f" or {CHANNEL_REMEDY}",
        )
    there = name_subdir(target.machine)
    home = min({package.subdir for package in description.conda} - {"noarch"}, default=there)
    is_too_new = target.stated_glibc is not None and (2, max(glibc_minors)) > target.glibc
    if home != there or is_too_new:
        lock_file = read_pixi_lock(prefix, home, there, watch, notices)
        translated = _translate(description.conda, dependencies, target, lock_file)
        notices += _list_differences(description.conda, translated, target, lock_file)
        description.conda = translated
    description.prefix = prefix
    if state.exists():
        description.variables |= json.loads(state.read_bytes()).get("env_vars", {})
    return owned, foreign


def _parse_name(dependency: str) -> str:
    """The package's name in a dependency such as `python >=3.9`."""
    return re.split(r"[ <>=!\[]", dependency)[0]


def _name_with_channel(package: CondaPackage) -> str:
    if package.channel == DEFAULT_CHANNEL:
        return package.name
    return f"{package.channel}::{package.name}"


def _choose_version(package: CondaPackage, target: TargetPlatform, lock_file: LockFile) -> str:
    """The installed version, or the lock file's if the installed one cannot run at the seller."""
    records = (record for record in lock_file.conda if record.name.normalized == package.name)
    locked = next((str(record.version) for record in records), package.version)
    # pip's wheels are chosen for the minor version of Python at home.
    is_other_minor = locked.split(".")[:2] != package.version.split(".")[:2]
    if locked == package.version or (package.name == "python" and is_other_minor):
        return package.version
    try:
        solve([f"{_name_with_channel(package)}=={package.version}"], target)
    except Error:
        return locked
    return package.version


def _translate(
    packages: list[CondaPackage],
    dependencies: dict[str, set[str]],
    target: TargetPlatform,
    lock_file: LockFile,
) -> list[CondaPackage]:
    """The seller's builds of another platform's packages. Raises Error.

    Those that nothing depends on keep their versions, as do Python, R and their libraries. System
    libraries differ between platforms, so they keep theirs only if all can. The lock file says
    which packages only one platform has, and its builds are preferred.
    """
    versions = {package.name: _choose_version(package, target, lock_file) for package in packages}
    pins = {name: f"{name}=={version}" for name, version in versions.items()}
    languages = {"python", "r-base"}
    locked = {record.name.normalized for record in lock_file.conda}
    kept = pins.keys() - (lock_file.conda_at_home - locked)
    depended_on = set[str]().union(*(dependencies[name] for name in kept))
    specs = [
        f"{_name_with_channel(package)}=={versions[package.name]}"
        for package in packages
        if package.name in languages or package.name in kept - depended_on
    ]
    indirect = {_parse_name(need) for record in lock_file.conda for need in record.depends}
    specs += sorted(locked - lock_file.conda_at_home - indirect)
    preferred = []
    channels = {package.channel for package in packages}
    for record in lock_file.conda:
        if allowed := parse_record(record, target):
            preferred.append(record)
            channels.add(allowed.channel)
    try:
        return solve(specs, target, list(pins.values()), preferred, sorted(channels))
    except Error:
        libraries = [pins[name] for name in pins if languages & dependencies[name]]
        return solve(specs, target, libraries, preferred, sorted(channels))


def _list_differences(
    packages: list[CondaPackage],
    translated: list[CondaPackage],
    target: TargetPlatform,
    lock_file: LockFile,
) -> list[str]:
    here = {package.name: package.version for package in packages}
    there = {package.name: package.version for package in translated}
    platform = "Linux on {} with glibc {}.{}".format(target.machine, *target.glibc)
    notices = [f"conda's packages run as their builds for {platform}"]
    if target.has_gpu and "cuda-version" in there.keys() - here.keys():
        notices.append(f"they use CUDA {there['cuda-version']}; the seller grants you a GPU")
    if added := [f"{name} {there[name]}" for name in there if name not in here]:
        notices.append(f"only there: {', '.join(added)}")
    if changed := [f"{x} {there[x]}" for x in here if there.get(x, here[x]) != here[x]]:
        notices.append(f"in other versions there: {', '.join(changed)}")
    if absent := sorted(here.keys() - there.keys()):
        notices.append(f"not needed there: {', '.join(absent)}")
    locked = {record.name.normalized: str(record.version) for record in lock_file.conda}
    return notices + list_deviations(lock_file.name, locked, there)
