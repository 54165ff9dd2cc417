"""Offers a network's only member the newest version of the rules, while `up` runs its node.

The rules are the versioned consensus rules (`semantics`). A network changes to a newer version once
its members consent, so a lone member can decide that by itself.
"""

import time
from typing import TYPE_CHECKING

from node.commands.asking import ask_with_timeout, is_attended
from node.commands.common import hint
from node.commands.upgrade import hint_partners

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.schemas.upgrades import Upgrades

_ANSWER_SECONDS_MAX = 120.0
_ANNOUNCE_SECONDS_MAX = 30.0
_CONNECT_SECONDS_MAX = 15.0
_LOOK_SECONDS = 0.3


def offer_upgrade(client: "NodeClient", as_json: bool) -> None:
    """Ask whether to upgrade if a user is at the terminal; otherwise print the command for it."""
    from node.problem import Problem

    now = client.upgrades()
    is_alone = [each.peer_id for each in now.members] == [client.info.peer_id]
    if not is_alone or now.semantics >= now.supported:
        return
    command = f"econode upgrade consent {now.supported}"
    changes = next(each.changes for each in now.versions if each.semantics == now.supported)
    hint(
        f"this network follows version {now.semantics} of the rules. In version {now.supported},"
        f" {changes}. An upgrade cannot be undone, and partners need this release for it",
        as_json,
    )
    if not as_json:
        hint_partners(_await_partners(client), False)
    is_asked = not as_json and is_attended()
    if not (is_asked and ask_with_timeout("Upgrade the network now?", _ANSWER_SECONDS_MAX)):
        hint(f"to upgrade, in another terminal: {command}", as_json)
        return
    try:
        _await_announcement(client)
        client.consent_upgrade(now.supported)
        hint(f"the network follows version {now.supported} now", False)
    except Problem as problem:
        hint(f"not upgraded: {problem.detail}; to try again: {command}", False)


def _await_partners(client: "NodeClient") -> "Upgrades":
    """Give the partners a moment to connect to this node, which has only just started."""
    deadline = time.monotonic() + _CONNECT_SECONDS_MAX
    while (now := client.upgrades()).unreachable and time.monotonic() < deadline:
        time.sleep(_LOOK_SECONDS)
    return now


def _await_announcement(client: "NodeClient") -> None:
    """Wait until the node has announced to the committee the newest version of the rules that it
    supports, which it does when it starts. A member can consent only to a version that it has
    announced.
    """
    deadline = time.monotonic() + _ANNOUNCE_SECONDS_MAX
    while time.monotonic() < deadline:
        now = client.upgrades()
        if all(each.semantics >= now.supported for each in now.members):
            return
        time.sleep(_LOOK_SECONDS)
