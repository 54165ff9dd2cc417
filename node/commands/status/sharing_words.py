"""Formats the lines about sharing this machine, and about other nodes (partners), for `econode
status` and `econode share`.
"""

from typing import TYPE_CHECKING

from econode.text.memory_sizes import format_memory_size
from econode.text.peer_names import format_peer_name
from econode.text.quantities import format_count

if TYPE_CHECKING:  # slow to import
    from econode.schemas.sharing import SharingState
    from node.schemas.status import PartnerList

_NAMED_MAX = 8
_REMEDIES = {
    "paused": "econode share resume",
    "outside": "econode share --hours always",
    "on": "econode share --on-battery",
}
"""The command that resumes selling, by the first word of the reason why nothing is sold."""


def describe_state(state: SharingState) -> tuple[str, str]:
    if state.absence:
        # A node of a later release may give a reason that this command does not know.
        remedy = _REMEDIES.get(state.absence.split()[0], "see econode share --help")
        return "sharing", f"{state.absence}, so nothing is sold; to sell now: {remedy}"
    if state.functions:
        return "sharing", "on; to pause it: econode share pause"
    return "sharing", "off; to run others' commands and functions: econode share on"


def describe_limits(state: SharingState) -> list[tuple[str, str]]:
    priority = "normal; to put your own programs first: econode share --priority idle"
    return [
        (
            "priority",
            "idle: your own programs come first" if state.priority == "idle" else priority,
        ),
        (
            "at most",
            (
                f"{format_count(state.cores, 'core')},"
                f" {format_memory_size(state.memory_bytes)} of memory"
            ),
        ),
        ("hours", state.hours or "always"),
        ("on battery", "yes" if state.on_battery else "no"),
    ]


def _describe_links(listing: PartnerList) -> str:
    parts = []
    for kind, label in (("direct", "direct to"), ("relayed", "through a relay to")):
        names = [
            format_peer_name(partner.peer_id, partner.name)
            for partner in listing.partners
            if partner.link == kind
        ]
        if names:
            shown = ", ".join(names) if len(names) <= _NAMED_MAX else f"{len(names)} partners"
            parts.append(f"{label} {shown}")
    return "; ".join(parts)


def list_partners(listing: PartnerList) -> list[tuple[str, str]]:
    lines = []
    for partner in listing.partners[:_NAMED_MAX]:
        state = "online" if partner.online else "offline"
        if partner.blocked:
            state += ", blocked"
        offers = ", ".join(partner.offers) or "nothing"
        lines.append(
            (
                "partner",
                f"{format_peer_name(partner.peer_id, partner.name)}: {state}; offers {offers}",
            )
        )
    if (more := listing.count - len(lines)) > 0:
        lines.append(("partners", f"{more} more: see `econode directory find`"))
    if links := _describe_links(listing):
        lines.append(("links", links))
    return lines or [("partners", "none yet: econode invite")]
