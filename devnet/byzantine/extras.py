"""Adds the work and settings that only some dishonest roles of a devnet need.

Lazy judges need tasks that a panel scores, and a seller that bids in its own auctions needs buyers.
"""

from collections.abc import Sequence

from devnet.byzantine import headlines
from devnet.roles import Role
from node.client import client
from node.client.client import NodeClient
from node.home.config import WantConfig
from node.home.config_file import render_table
from node.home.folder import Home
from node.schemas.task_options import TaskOptions
from node.schemas.tasks import TaskRequest

PANEL_MAX = 3
BUDGET = 200
DURATION_MS = 600_000
LOT = "stall"
"""The name of the item that a shill (a seller that bids in its own auctions) sells."""
SALES = 4
"""How many auctions each shill holds."""
VALUE_EACH = 25
"""An honest node values the item at this multiple of its base price for a task."""


def render_tables(role: Role, roles: Sequence[Role], price_base: int) -> str:
    """The tables of config.toml that a node of this `role` has because of the others' `roles`."""
    text = ""
    if "agreeing-judge" in roles:
        item = headlines.make_capability(looks=role != "agreeing-judge")
        text += render_table("capability", item)
    if "shill" in roles and role == "agent":
        value = price_base * VALUE_EACH
        text += render_table("want", WantConfig(lots=(LOT,), value=value, units_max=100))
    return text


class ExtraWork:
    """The extra work beside a devnet's main job: tasks for judges, and the shills' auctions.

    Creating it submits the tasks to be judged. Do so before the main job is submitted, since a
    shill starts selling at the first task. `home` is the buyer's data directory; `roles` are the
    roles of all nodes.
    """

    def __init__(self, home: Home, roles: Sequence[Role]) -> None:
        self._home = home
        self._roles = roles
        self._tasks: set[str] = set()
        self._sold_before = 0
        if {"agreeing-judge", "shill"}.intersection(roles):
            with client.connect(home) as requester:
                self._begin(requester)

    def _begin(self, requester: NodeClient) -> None:
        self._sold_before = _count_sold(requester)
        if "agreeing-judge" not in self._roles:
            return
        wanted = [
            TaskRequest(capability="headline", input=requester.put_blob(text).digest)
            for text in headlines.TEXTS
        ]
        others = len(self._roles) - self._roles.count("silent") - 2  # less the buyer and seller
        options = TaskOptions(panel=min(PANEL_MAX, others))
        self._tasks = set(requester.submit_tasks(wanted, BUDGET, DURATION_MS, options).tasks)

    def is_over(self) -> bool:
        sales = self._roles.count("shill") * SALES
        if not self._tasks and not sales:
            return True
        with client.connect(self._home) as requester:
            self._tasks = {task for task in self._tasks if not requester.task(task).ended_ms}
            return not self._tasks and _count_sold(requester) - self._sold_before >= sales


def _count_sold(requester: NodeClient) -> int:
    return sum(each.ended_ms is not None for each in requester.auctions.list().auctions)
