"""Offers a program that a seller lacks from conda-forge, in the version that is used at home."""

import os
import re
from contextlib import closing, suppress

from econode.errors import Error
from econode.exec.display import YES, Display
from econode.exec.environments.conda.conda_solving import describe_tools
from econode.exec.environments.conda.program_packages import Toolchain, read_home_version
from econode.exec.folders.history import ProjectHistory
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.place.candidates import Candidate
from econode.problem import Problem
from econode.project.target import TargetPlatform
from econode.text.wording import flag

_TOPIC = "toolchains"


def offer_toolchain(
    display: Display,
    consent: FolderConsent,
    is_confirmed: bool,
    toolchain: Toolchain,
    program: str,
    candidate: Candidate,
) -> list[str]:
    """Return the values for `--with`. Raises Problem if none exists, or the user does not agree."""
    seller = candidate.seller.name
    home_version = read_home_version(toolchain, os.fsdecode(consent.widest_root))
    try:
        specs, version = _choose_version(toolchain, home_version, candidate.target)
    except Error as error:
        detail = f"{seller} lacks {program}, and conda-forge does not supply it: {error.detail}"
        detail += f" (you have {home_version})" if home_version else ""
        raise Problem(error.type, detail, remedy=error.remedy) from None
    line = f"{seller} lacks {program}; conda-forge has {toolchain.versioned} {version}"
    if home_version:
        line += ", as at home" if version == home_version else f", and you have {home_version}"
    specs += toolchain.companions
    if toolchain.companions:
        line += f" (with {', '.join(toolchain.companions)})"
    key = toolchain.package.encode()
    with closing(ProjectHistory(os.fsdecode(consent.project), consent.token)) as history:
        if is_confirmed or history.get(_TOPIC, key) is not None:
            display.print_status_once(f"{line}, so that goes along")
            return specs
        if display.can_ask():
            display.print_status(line)
            if display.ask("Bring it, also for later runs? [y/N]") in YES:
                history.put(_TOPIC, {key: b""})
                return specs
    remedy = flag("--with", *specs) + " brings it, and so does " + flag("--yes")
    raise Problem("seller-failed", line, remedy=remedy)


def is_remembered(toolchain: Toolchain, consent: FolderConsent) -> bool:
    """Whether the user has agreed to bring a toolchain for all later runs."""
    with closing(ProjectHistory(os.fsdecode(consent.project), consent.token)) as history:
        return history.get(_TOPIC, toolchain.package.encode()) is not None


def _choose_version(
    toolchain: Toolchain, wanted: str, target: TargetPlatform
) -> tuple[list[str], str]:
    """The closest version that conda-forge has: how to ask for it, and its full number."""
    numbers = wanted.split(".") if wanted else []
    for length in range(len(numbers), 0, -1):
        specs = toolchain.list_specs(".".join(numbers[:length]))
        with suppress(Error):  # a shorter number allows more, and the last try names the cause
            return specs, _read_version(toolchain.versioned, describe_tools(specs, target))
    specs = toolchain.list_specs("")
    return specs, _read_version(toolchain.versioned, describe_tools(specs, target))


def _read_version(package: str, description: bytes) -> str:
    """An archive is named NAME-VERSION-BUILD."""
    found = re.search(
        rb"/%b-(\d[^-/]*)-[^-/]+\.(conda|tar)" % re.escape(package.encode()), description
    )
    return found[1].decode() if found else "of an unknown version"
