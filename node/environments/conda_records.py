"""Reads the packages and variables of the buyer's conda environment."""

import json
import re
from pathlib import Path
from urllib.parse import unquote

from econode.errors import Error
from node.environments.conda_solving import name_subdir, solve
from node.environments.description import CondaPackage, Description
from node.environments.memo import Watch

_IN_CHANNEL = re.compile(r".*/conda-forge/((?:noarch|(?:linux|osx)-\w+)/[^/]+)")
"""Captures an archive's path, such as `noarch/six.conda`, from its URL at conda-forge."""
_IN_SITE = re.compile(r"site-packages/([^/]+)")


def add_conda(
    description: Description, prefix: str, watch: Watch, notices: list[str]
) -> tuple[set[str], list[str]]:
    """Add the packages that came from conda-forge to `description`. Raises Error.

    Returns the names that conda owns in site-packages, and the packages from other channels.
    """
    state = Path(prefix, "conda-meta", "state")
    watch(str(state.parent))
    watch(str(state))
    owned: set[str] = set()
    needed = {"python", "r-base"}
    foreign = []
    dependencies: dict[str, set[str]] = {}
    for path in sorted(state.parent.glob("*.json")):
        record = json.loads(path.read_bytes())
        files = record.get("files", ())
        owned.update(matched[1] for matched in map(_IN_SITE.search, files) if matched)
        matched = _IN_CHANNEL.fullmatch(unquote(record.get("url") or ""))
        if matched and record.get("sha256"):
            description.conda.append(CondaPackage(matched[1], record["sha256"]))
            description.programs += [
                file.removeprefix("bin/") for file in files if file.startswith("bin/")
            ]
            # A dependency such as "python >=3.9" begins with its package's name.
            dependencies[record["name"]] = {
                re.split(r"[ <>=!\[]", dependency)[0] for dependency in record.get("depends", ())
            }
            needed |= dependencies[record["name"]]
        else:
            foreign.append(record["name"])
    # Packages from other channels can be left out, unless they are needed or there are no others.
    missing = sorted(needed.intersection(foreign) if description.conda else foreign)
    if missing:
        raise Error(
            "invalid-environment",
            f"expected conda-forge's packages in {prefix}, got other builds of"
            f" {', '.join(missing[:4])}",
            remedy="create it with `--override-channels -c conda-forge`, or use a venv",
        )
    native = ("noarch/", f"{name_subdir(description.machine)}/")
    if not all(package.path.startswith(native) for package in description.conda):
        notices += _translate(description, dependencies)
    description.prefix = prefix
    if state.exists():
        description.variables |= json.loads(state.read_bytes()).get("env_vars", {})
    return owned, foreign


def _translate(description: Description, dependencies: dict[str, set[str]]) -> list[str]:
    """Replace another platform's packages with the seller's, and return notices. Raises Error.

    Those that nothing depends on keep their versions, as do Python, R and their libraries. System
    libraries differ between platforms, so they keep theirs only if all can.
    """
    versions = _list_versions(description.conda)
    pins = {name: f"{name}=={version}" for name, version in versions.items()}
    depended_on = set[str]().union(*dependencies.values())
    languages = {"python", "r-base"}
    specs = [pins[name] for name in pins if name in languages or name not in depended_on]
    try:
        description.conda = solve(specs, description.machine, list(pins.values()))
    except Error:
        libraries = [pins[name] for name in pins if languages & dependencies[name]]
        description.conda = solve(specs, description.machine, libraries)
    there = _list_versions(description.conda)
    notices = [f"conda's packages run as their builds for Linux on {description.machine}"]
    if changed := [f"{x} {there[x]}" for x in versions if there.get(x, versions[x]) != versions[x]]:
        notices.append(f"in other versions there: {', '.join(changed)}")
    if absent := sorted(versions.keys() - there.keys()):
        notices.append(f"not needed there: {', '.join(absent)}")
    return notices


def _list_versions(packages: list[CondaPackage]) -> dict[str, str]:
    parts = (package.path.partition("/")[2].rsplit("-", 2) for package in packages)
    return {name: version for name, version, _ in parts}
