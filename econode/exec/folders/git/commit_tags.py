"""Finds the tags near a commit, from which a run answers `git describe` with any patterns.

The result has a line `:next TAG-DISTANCE` for the nearest tag, then for the nearest of the others,
and so on. The first of these that matches a pattern is git's answer for that pattern. A last line
without a tag means that there are no more. If there are too many, a line `PATTERN TAG-DISTANCE`
follows for each usual pattern of releases. No tag has a colon or a space.
"""

import os
from collections.abc import Callable

TAGS_MAX = 10
_RELEASE_PATTERNS = (
    "*[0-9]*",
    "*[0-9]*.*[0-9]*",
    "v*",
    "v[0-9]*",
    "[0-9]*",
    "*.*",
    "v*.*",
    "v*.*.*",
)


def list_near_tags(describe: Callable[[str], bytes | None]) -> bytes:
    """`describe` runs `git describe --long` with further options.

    It returns the output, which is empty if no tag fits, or None if git has failed.
    """
    lines: list[bytes] = []
    exclusions = ""
    while len(lines) < TAGS_MAX and (output := describe(exclusions)) is not None:
        found = output.rpartition(b"-")[0]
        if (line := b":next %b\n" % found) in lines:  # a renamed tag escapes its exclusion
            break
        lines.append(line)
        if not found:
            return b"".join(lines)
        exclusions += f" --exclude={os.fsdecode(found.rpartition(b'-')[0])}"
    for pattern in _RELEASE_PATTERNS:
        if (output := describe(f" --match={pattern}")) is not None:
            lines.append(b"%b %b\n" % (pattern.encode(), output.rpartition(b"-")[0]))
    return b"".join(lines)
