"""Says what goes with the user's system, who can then read it, and how long that takes."""

import os
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from econode.exec.display import format_bytes
from econode.exec.path_names import list_few
from econode.exec.place.auction import USUAL_BYTES_PER_SECOND
from econode.exec.place.system_answers import BASE, OWN_SETTINGS
from econode.exec.system.listings import PartCache, PartSummary
from econode.exec.system.packages import SystemPackages
from econode.exec.system.parts import SystemFolder, list_base_parts
from econode.exec.system.settings import choose_settings
from econode.schemas.commands import CommandBid
from econode.text.quantities import format_count
from econode.text.wording import Message, Text, flag

if TYPE_CHECKING:
    from econode.exec.place.system_choice import SystemUse

_COMPRESSION = 3
"""Programs and libraries shrink by about this factor."""


def estimate_time(size: int, bid: CommandBid) -> str:
    seconds = size / _COMPRESSION / (bid.bytes_per_s or USUAL_BYTES_PER_SECOND)
    if seconds < 45:
        return "less than a minute"
    if seconds < 2 * 3_600:
        return f"about {format_count(max(1, round(seconds / 60)), 'minute')}"
    return f"about {round(seconds / 3_600)} hours"


def name_few(paths: Sequence[bytes]) -> Message:
    return list_few(list(map(os.fsdecode, paths)), full_list=flag("--dry-run"))


def list_staying(summaries: Mapping[SystemFolder, PartSummary], field: str) -> list[bytes]:
    """The absolute paths in one field of the summaries: `own`, `withheld` or `private`."""
    return [part.top + b"/" + x for part in summaries for x in getattr(summaries[part], field)]


def describe_offer(uses: Sequence["SystemUse"], project: bytes, lead: Text) -> Iterator[Text]:
    """The lines about all that is open at these sellers. `lead` precedes each part.

    Raises OSError.
    """
    open_paths = {path for use in uses for path in use.list_open()}
    installations = {x for use in uses for x in use.installations if x.name in open_paths}
    base = list_base_parts() if BASE in open_paths else []
    packages = SystemPackages()
    summaries = {part: PartCache(part).measure(packages) for part in (*base, *installations)}
    if base:
        files, size = (sum(getattr(summaries[x], y) for x in base) for y in ("files", "size"))
        line = lead + "your system: /usr, and its packages' unmodified settings"
        yield line + f" ({files:,} files, {format_bytes(size)})"
    if OWN_SETTINGS in open_paths:
        settings = choose_settings(project, has_consent=True)
        own = list_staying({settings: PartCache(settings).measure(packages)}, "own")
        line = lead + "the settings that you edit or add in /etc, without supposed secrets"
        yield line + ": " + name_few(own) if own else line
    for subject, is_of_tool in (("programs", False), ("own packages", True)):
        if names := ", ".join(
            f"{os.fsdecode(part.name.rstrip(b'/'))} ({format_bytes(summaries[part].size)})"
            for part in sorted(installations)
            if part.kind.is_of_tool == is_of_tool
        ):
            yield lead + f"your {subject} in {names}, without supposed secrets"
    total = sum(summary.size for summary in summaries.values())
    for use in uses:
        time = estimate_time(total, use.bid)
        travel = f"each file travels when it is first used; all of them would take {time}"
        if use.whole_copy_reason:
            travel = f"the whole copy goes first, as {use.whole_copy_reason}. It takes {time}"
        yield f"{use.name} can fetch and keep any of that while a job of yours is there; {travel}"
