"""The start that `econode up` and `econode join` share: runs the node of a finished home, in the
foreground or as a service, and tells its owner how it stands."""

import threading
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from node.commands.admin.home import close_to_group, load_for_start, run_home
from node.commands.common import hint
from node.machine.engines import find_bridged, find_unnamed_volume
from node.membership.invitations.commands.opening import tell_opening
from node.membership.invitations.commands.roles import (
    keep_bond,
    tell_dashboard,
    wait_for_node,
)
from node.membership.invitations.commands.service import start_service
from node.membership.invitations.commands.sharing import describe_sharing, serves_only_own
from node.membership.invitations.commands.upgrading import offer_upgrade
from node.problem import Problem

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.home.config import Config
    from node.home.folder import Home

_ROLES_WAIT_SECONDS = 15.0
"""The greeting's last lines wait this long for the bond or the seat, which may take much longer."""


class NodeStart(NamedTuple):
    """One start of the node in `home`. Its steps run once the node responds.

    `take_roles` begins to post the bonds of a node that has just joined; without it, a seller's
    bond is topped up. `conclude` prints the end of the greeting.
    """

    home: Home
    as_json: bool
    is_service: bool
    take_roles: Callable[[], threading.Thread | None] | None = None
    conclude: Callable[[NodeClient], None] | None = None


def start_node(start: NodeStart) -> int:
    """Return the exit code: when the node has stopped, or once its service runs. Raises Problem."""
    home = start.home
    with home.lock():
        close_to_group(home)
        home.remove_info()  # a killed node's file may name another port
    hint(describe_sharing(home), start.as_json)
    config = load_for_start(home, [])
    if start.is_service:
        start_service(home)
        _greet(start, config)
        return 0
    threading.Thread(target=_greet_while_running, args=(start, config), daemon=True).start()
    return run_home(home, config)


def _greet_while_running(start: NodeStart, config: Config) -> None:
    with suppress(Problem):  # the node has stopped meanwhile, and reports that itself
        _greet(start, config)


def _greet(start: NodeStart, config: Config) -> None:
    as_json = start.as_json
    with wait_for_node(start.home) as client:
        tell_dashboard(start.home, as_json)
        roles = start.take_roles() if start.take_roles else _top_up_bond(start, config)
        tell_opening(client, as_json)
        for warning in client.status().warnings:
            hint(f"warning: {warning}", as_json)
        if volume := find_unnamed_volume(start.home.path):
            hint(
                "warning: this peer's key and credits are in a volume without a name, which"
                f" `--rm` deletes. A new container needs `-v {volume}:/data`",
                as_json,
            )
        if roles is not None and not as_json:
            roles.join(_ROLES_WAIT_SECONDS)
        _print_next_command(start)
        if start.conclude is not None:
            start.conclude(client)
        if not config.network.light:  # a light node is no member, and knows no versions
            offer_upgrade(client, as_json)
    if roles is not None:
        roles.join()


def _top_up_bond(start: NodeStart, config: Config) -> threading.Thread | None:
    def top_up() -> None:
        with wait_for_node(start.home) as client, suppress(Problem):  # as in the greeting
            keep_bond(start.home, client, start.as_json)

    if not (config.agent.enabled and config.capability) or serves_only_own(start.home):
        return None
    thread = threading.Thread(target=top_up, daemon=True)
    thread.start()
    return thread


def _print_next_command(start: NodeStart) -> None:
    uses = "`econode exec COMMAND`, or econode.Executor in Python"
    hint(f"to use others' machines: {uses}", start.as_json)
    where = "" if start.is_service else ", in another terminal"
    if find_bridged():
        where = ", inside this container"
    hint(f"next{where}: econode status", start.as_json)
