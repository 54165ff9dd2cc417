"""Makes a newly joined node a seller of work or a committee member, once it runs, by staking the
credits that the role requires.

Those credits are its bond: they stay the owner's, but are locked as security. A larger bond lets a
seller hold more tasks at once. The home is the node's data directory.
"""

import contextlib
import math
import re
import threading
import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from econode.text.quantities import format_count
from node.commands.common import hint
from node.machine.engines import find_bridged
from node.machine.interrupts import has_terminal
from node.membership.commands.member import describe_seat

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.home.folder import Home

LOOK_SECONDS = 0.3
_BOND_WAITS = (
    "the deposit is made when the committee returns;"
    " if this node stops before that, run `econode share on` again"
)
_TASKS_HELD_MAX = 64
_CONTAINER_ID = re.compile("[0-9a-f]{12}")


def name_after_machine(home: Home, as_json: bool) -> None:
    """Name a new node after the first part of its host name.

    If that is no valid name, or the id that an engine gave a container, the PeerId's end is used.
    """
    import socket

    from node.home.names import NAME_CHARS_MAX, is_name, set_name

    host = socket.gethostname().partition(".")[0][:NAME_CHARS_MAX]
    me = home.load_peer_id()
    name = host if is_name(host) and not _CONTAINER_ID.fullmatch(host) else f"node-{me[-4:]}"
    set_name(home.path, me, name)
    hint(f"peers see this node as {name}; to change that: econode name set NAME", as_json)


def take_roles(
    home: Home, credits: int, offers: Sequence[str], member: bool, as_json: bool
) -> threading.Thread | None:
    """Once the node runs, make it a member (if `member`) and a seller of `offers`, as far as
    `credits` cover the bonds.

    Prints how many credits are missing for the rest, and how to continue later. Returns the thread
    that waits for the node, or None if there is nothing to do.
    """

    def can_pay(needed: int, purpose: str, command: str) -> bool:
        missing = f"{needed - credits} more credits are needed to {purpose}"
        if credits < needed:
            hint(f"{missing}; once you have them: econode {command}", as_json)
        return credits >= needed

    rules = home.load_genesis().parameters
    bond = rules.bond_min
    member_bond = max(rules.member_bond_min, rules.bond_min)
    fees = 2 * rules.operation_fee if offers else 0  # for posting the bond and the offer
    applies_for_seat = member and can_pay(
        member_bond + rules.operation_fee + fees, "become a member", "member join"
    )
    if applies_for_seat or (offers and can_pay(bond + fees, "sell work", f"stake bond {bond}")):
        bond = _choose_bond(home, credits) if "native" in offers else bond
        arguments = (
            home,
            member_bond if applies_for_seat else bond,
            applies_for_seat,
            offers,
            as_json,
        )
        thread = threading.Thread(target=_post_bond_or_apply, args=arguments, daemon=True)
        thread.start()
        return thread
    return None


def _choose_bond(home: Home, credits: int) -> int:
    """Choose a seller's bond: large enough to hold two tasks for each of the node's worker
    processes, but at most a tenth of `credits`, and at least the minimum bond.
    """
    from node.agents.work.limits import count_workers
    from node.home.config_file import load_config

    rules = home.load_genesis().parameters
    workers = count_workers(load_config(home.config_path))
    tasks = min(2 * workers, _TASKS_HELD_MAX)
    bonds_needed = math.ceil(tasks / rules.awards_active_max)
    bonds_affordable = credits // 10 // max(1, rules.bond_min)
    return rules.bond_min * max(1, min(bonds_needed, bonds_affordable))


def _post_bond_or_apply(
    home: Home, bond: int, member: bool, offers: Sequence[str], as_json: bool
) -> None:
    """Wait until the node responds and sees its credits in the log; then post the bond, or apply
    for a seat."""
    from node.problem import Problem

    me = home.load_peer_id()
    executed = None
    with wait_for_node(home) as client:
        _poll(lambda: any(account.free >= bond for account in client.stake(me).accounts))
        while executed is None:
            try:
                executed = client.join_committee(bond) if member else client.bond(bond)
            except Problem as problem:
                if problem.type != "epoch-full":
                    hint(f"not done: {problem.detail}; {problem.remedy}", as_json)
                    if offers and problem.type in ("seat-awaited", "seat-refused"):
                        keep_bond(home, client, as_json)  # selling needs no seat
                    return
                time.sleep(LOOK_SECONDS)  # another node joined at the same moment
        if member:
            hint(describe_seat(client, executed), as_json)
        if offers:
            _poll(lambda: "agent" in client.status().roles)
            is_sharing = has_terminal() and list(offers) == ["native"]
            role = "this machine is shared" if is_sharing else f"sells {', '.join(offers)}"
            hint(f"{role}: tasks arrive automatically", as_json)


def keep_bond(home: Home, client: NodeClient, as_json: bool) -> None:
    """Top up the running node's bond to what a seller needs, once its account has credits."""
    from node.problem import Problem

    me = home.load_peer_id()
    _poll(lambda: not awaits_partners(client))
    # A node that has not read the log yet knows nothing of its account.
    (own,) = _poll(
        lambda: [account for account in client.stake(me).accounts if account.free or account.bonded]
    )
    if (missing := _choose_bond(home, own.free + own.bonded) - own.bonded) > 0:
        trading = client.status().trading
        if trading is not None and trading.code == "members-away":
            hint("the deposit waits for the committee; direct calls are sold meanwhile", as_json)
        try:
            client.bond(missing)
            hint(
                f"made a deposit of {format_count(missing, 'credit')}, which a seller needs",
                as_json,
            )
        except Problem as problem:
            if problem.type == "timeout":
                hint(_BOND_WAITS, False)
                return
            hint(f"no deposit, so nothing is sold: {problem.detail}; {problem.remedy}", False)


def awaits_partners(client: NodeClient) -> bool:
    """Whether the node was restored from a backup, and does not know the current balances yet."""
    trading = client.status().trading
    return trading is not None and trading.code == "awaits-partners"


def wait_for_node(home: Home) -> NodeClient:
    """Wait until the node that this process starts responds, and return a client for it."""
    from node.client.client import connect

    return _poll(lambda: connect(home))


def tell_dashboard(home: Home, as_json: bool) -> None:
    """Print the dashboard's URL. Its token is shown only on a terminal: logs are kept, and read by
    others."""
    from node.home.config_file import load_config

    url = home.find_dashboard()
    if url and find_bridged() and not load_config(home.config_path).api.remote:
        hint(
            "dashboard: inside this container; to publish it: docs/reference/deploy.md",
            as_json,
        )
    elif url:
        without_token = f"{url.partition('#')[0]} (`econode dashboard` adds the token)"
        hint(f"dashboard: {url if has_terminal() else without_token}", as_json)


def _poll[T](read: Callable[[], T]) -> T:
    """Poll `read`, ignoring Problems, until it returns a true value; return that value."""
    from node.problem import Problem

    while True:
        with contextlib.suppress(Problem):
            if value := read():
                return value
        time.sleep(LOOK_SECONDS)
