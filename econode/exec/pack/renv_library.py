"""Lets another R than this machine's find a project's renv library, or stops the command.

The library is at `renv/library/[DISTRIBUTION/]R-VERSION/PLATFORM`. An R that looks elsewhere would
go on with its own packages. No probe names a seller's R, so a script there asks before the command.
"""

import os
import re
from collections.abc import Sequence
from typing import NamedTuple

from econode.exec.folders.scope import is_within
from econode.exec.folders.sending.shipment import Shipment
from econode.text.wording import Text, flag

_FOLDER = b"renv/library"
_LAYOUT = re.compile(rb"(?:([\w.-]+)/)?(R-\d+\.\d+(?:-r\d+)?/[\w.-]+)")
_PROGRAMS = (b"R", b"Rscript")
_GUARD = rb"""
version='cat("R-", major, ".", sub("[.].*", "", minor), sep = "")'
revision='if (grepl("unstable", status)) cat("-r", `svn rev`, sep = "")'
question="with(R.version, { $version; $revision; cat('/', platform, sep = '') })"
own=$("${1%script}" --vanilla --slave -e "$question" </dev/null) || exit
for library in $0; do
    [ "${library#*:}" = "$own" ] || continue
    export RENV_PATHS_PREFIX="${RENV_PATHS_PREFIX-${library%%:*}}"
    exec "$@"
done
newest=${0%% *}
echo "econode: the command was not started: renv/library is for ${newest#*:}," \
    "but the R there is $own. --system, without --image or --with r-base, brings your R" >&2
exit 125
"""


class RenvLibrary(NamedTuple):
    """`distribution` may be empty. `build` is such as `R-4.4/x86_64-pc-linux-gnu`."""

    distribution: bytes
    build: bytes


def list_libraries(shipment: Shipment) -> list[RenvLibrary]:
    """The libraries of the project in which the command starts, if they go; the newest first."""
    scan = shipment.scan
    working_folder = shipment.scope.to_relative(shipment.scope.working_folder)
    tops = [
        path
        for path in scan.dependencies
        if (b"/" + path).endswith(b"/" + _FOLDER)
        and is_within(working_folder, path.removesuffix(_FOLDER).rstrip(b"/"))
    ]
    if not tops:
        return []
    top = max(tops, key=len) + b"/"
    matches = (_LAYOUT.fullmatch(x, len(top)) for x in scan.entries if x.startswith(top))
    found = [match for match in matches if match]
    found.sort(key=lambda match: _read_time(shipment.project.prefix + match.string), reverse=True)
    return [RenvLibrary(*match.groups(b"")) for match in found]


def _read_time(location: bytes) -> float:
    try:
        return os.path.getmtime(location)
    except OSError:  # it was deleted after the scan
        return 0


def list_variables(libraries: Sequence[RenvLibrary]) -> dict[str, str]:
    """The variable that makes renv use this machine's distribution in the library's path."""
    distributions = {library.distribution.decode() for library in libraries}
    is_clear = len(distributions) == 1 and all(distributions)
    return {"RENV_PATHS_PREFIX": distributions.pop()} if is_clear else {}


def starts_r(words: Sequence[bytes]) -> bool:
    """Whether a command is R itself, and reads the `.Rprofile` that activates renv."""
    skips_profile = not {b"--vanilla", b"--no-init-file"}.isdisjoint(words[1:2])
    return bool(words) and os.path.basename(words[0]) in _PROGRAMS and not skips_profile


def make_guard(libraries: Sequence[RenvLibrary]) -> tuple[bytes, ...]:
    """An entry point that starts the command only if a library was made for its R."""
    return b"/bin/sh", b"-c", _GUARD, b" ".join(map(b":".join, libraries))


def describe_risk(libraries: Sequence[RenvLibrary]) -> Text:
    """The line for a command that may start R in a way that no guard sees."""
    build = libraries[0].build.decode()
    risk = f"renv/library is for {build}, and another R will not find it; "
    return risk + flag("--system") + " brings yours"
