"""A task on trio that is given up after 30 seconds, and cancelled in the network, too."""

import trio

import econode


async def main() -> None:
    async with econode.connect() as node:
        task = await node.submit("word-count", "to be or not to be")
        with trio.move_on_after(30) as scope:
            print((await node.wait(task)).decode())
        if scope.cancelled_caught:
            await node.cancel(task)


trio.run(main)
