"""Offers a network's only member the newest version of the rules, while `up` runs its node.

The rules are the versioned consensus rules (`semantics`). A network changes to a newer version once
its members consent, so a lone member can decide that by itself.
"""

import time
from typing import TYPE_CHECKING

from node.commands.asking import ask_with_timeout, is_attended
from node.commands.common import hint
from node.membership.commands.upgrade import hint_partners

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.schemas.upgrades import Upgrades

_ANSWER_SECONDS_MAX = 120.0
_ANNOUNCE_SECONDS_MAX = 30.0
_CONNECT_SECONDS_MAX = 15.0
_POLL_SECONDS = 0.3


def offer_upgrade(client: NodeClient, as_json: bool) -> None:
    """Ask whether to upgrade if a user is at the terminal; otherwise print the command for it."""
    from node.problem import Problem

    upgrades = client.upgrades()
    is_alone = [member.peer_id for member in upgrades.members] == [client.info.peer_id]
    if not is_alone or upgrades.semantics >= upgrades.supported:
        return
    command = f"econode upgrade consent {upgrades.supported}"
    changes = next(
        version.changes for version in upgrades.versions if version.semantics == upgrades.supported
    )
    hint(
        f"this network follows version {upgrades.semantics} of the rules. In version"
        f" {upgrades.supported},"
        f" {changes}. An upgrade cannot be undone, and partners need this release for it",
        as_json,
    )
    if not as_json:
        hint_partners(_await_partners(client), False)
    can_ask = not as_json and is_attended()
    if not (can_ask and ask_with_timeout("Upgrade the network now?", _ANSWER_SECONDS_MAX)):
        hint(f"to upgrade, in another terminal: {command}", as_json)
        return
    try:
        _await_announcement(client)
        client.consent_upgrade(upgrades.supported)
        hint(f"the network follows version {upgrades.supported} now", False)
    except Problem as problem:
        hint(f"not upgraded: {problem.detail}; to try again: {command}", False)


def _await_partners(client: NodeClient) -> Upgrades:
    """Give the partners a moment to connect to this node, which has only just started."""
    deadline = time.monotonic() + _CONNECT_SECONDS_MAX
    while (upgrades := client.upgrades()).unreachable and time.monotonic() < deadline:
        time.sleep(_POLL_SECONDS)
    return upgrades


def _await_announcement(client: NodeClient) -> None:
    """Wait until the node has announced to the committee the newest version of the rules that it
    supports, which it does when it starts. A member can consent only to a version that it has
    announced.
    """
    deadline = time.monotonic() + _ANNOUNCE_SECONDS_MAX
    while time.monotonic() < deadline:
        upgrades = client.upgrades()
        if all(member.semantics >= upgrades.supported for member in upgrades.members):
            return
        time.sleep(_POLL_SECONDS)
