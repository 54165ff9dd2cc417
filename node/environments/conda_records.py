"""Reads the packages and variables of the buyer's conda environment."""

import json
import re
from pathlib import Path
from urllib.parse import unquote

from econode.errors import Error
from node.environments.description import CondaPackage, Description
from node.environments.memo import Watch

_IN_CHANNEL = re.compile(r".*/conda-forge/((?:noarch|linux-\w+)/[^/]+)")
"""Captures an archive's path, such as `noarch/six.conda`, from its URL at conda-forge."""
_IN_SITE = re.compile(r"site-packages/([^/]+)")


def add_conda(description: Description, prefix: str, watch: Watch) -> tuple[set[str], list[str]]:
    """Add the packages that came from conda-forge for Linux to `description`. Raises Error.

    Returns the names that conda owns in site-packages, and the packages from other channels.
    """
    state = Path(prefix, "conda-meta", "state")
    watch(str(state.parent))
    watch(str(state))
    owned: set[str] = set()
    needed = {"python", "r-base"}
    foreign = []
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
            needed.update(
                re.split(r"[ <>=!\[]", dependency)[0] for dependency in record.get("depends", ())
            )
        else:
            foreign.append(record["name"])
    # Packages from other channels can be left out, unless they are needed or there are no others.
    missing = sorted(needed.intersection(foreign) if description.conda else foreign)
    if missing:
        raise Error(
            "invalid-environment",
            f"expected conda-forge's packages for Linux in {prefix}, got other builds of"
            f" {', '.join(missing[:4])}",
            remedy="create it with `--override-channels -c conda-forge`, or use a venv",
        )
    description.prefix = prefix
    if state.exists():
        description.variables |= json.loads(state.read_bytes()).get("env_vars", {})
    return owned, foreign
