"""A node whose `task result` asks the members for a task's input, result and files."""

from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec

import trio

from crdt.facts import TaskOpened
from identity.errors import EconodeError
from node.cli import main
from node.ledger.history import read_task_facts
from node.services.files import Files

# It also runs on release 0.7.0, which has other folders.
TASKS = "node.features.tasks.tasks" if find_spec("node.features") else "node.tasks"
TaskService = import_module(f"{TASKS}.service").TaskService


async def take(self, prefix):
    row, node, place = await self._find_task(prefix), self._node, self._place
    holders = [*place.committee.members, *filter(None, [row.winner])]
    ((_, opened),) = await read_task_facts(node.ledger, place.id, row.task, TaskOpened)

    async def attempt(fetch, *arguments):
        with trio.move_on_after(8), suppress(EconodeError):
            await fetch(*arguments)

    async with trio.open_nursery() as nursery:
        for digest, size in ((row.input, row.input_bytes), (row.output, row.output_bytes)):
            nursery.start_soon(attempt, node.blobs.fetch, digest or row.input, size, holders)
        for file in opened.terms.files or ():
            fetch = node.services[Files].fetch
            nursery.start_soon(attempt, fetch, file, [place], holders, node.key.public)
    return b"asked"


async def take_and_explain(self, prefix):
    return await take(self, prefix), "", ""


if __name__ == "__main__":
    TaskService.result, TaskService.explain_result = take, take_and_explain
    main()
