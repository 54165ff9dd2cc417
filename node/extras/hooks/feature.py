"""Registers the API handlers, the database and the background service that deliver events to
webhooks."""

from node.api.node_service import NodeService
from node.extras.hooks.book import HookBook, open_hooks
from node.extras.hooks.handlers import HookHandlers
from node.feature import Feature
from node.place import NodeContext
from node.tasks.jobs.service import Jobs


async def _deliver_hooks(node: NodeService) -> None:
    await node.services[HookBook].run(node.at, node.services[Jobs].list_ends)


def _add_hooks(node: NodeContext) -> None:
    node.services.alarms.append(node.services[HookBook].list_alarms)
    node.services.api_runs.append(_deliver_hooks)


FEATURE = Feature(
    handlers=HookHandlers,
    stores=(lambda home: open_hooks(home.hooks_path),),
    per_node=(_add_hooks,),
    databases=("hooks.sqlite3",),
    on_cut={"hooks.sqlite3": HookBook},
    works_light=True,
)
