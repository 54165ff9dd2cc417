"""Starts a follower at its seller, from the files that the jobs before it have left.

If all of those jobs ran here, this seller merges their changes itself, so the buyer may be off.
Otherwise the buyer's node sends the merged changes.

Invariants:
- A follower's files change only while none of its runs can start.
- A request with a lower `number` than an earlier one changes nothing.
"""

from collections import defaultdict
from contextlib import suppress

import trio

from econode.exec.folders.chunking import cut_bytes
from econode.exec.formats import manifest
from econode.exec.formats.queue_messages import Follow, Following
from identity.errors import InvalidBytes
from node.exec.queue.records import FollowerWait
from node.exec.queue.sale import Sale
from node.exec.queue.selling import HostedSales
from node.exec.queue.store import RunStore
from node.exec.seller.storage import BuyerStorage, CommandStorage
from node.machine.beat import await_beat
from node.place import NodeContext
from protocols.exec.chains import merge

_RETRY_SECONDS = 5.0


class WaitingFollowers:
    def __init__(self, node: NodeContext) -> None:
        self._sales = node.services[HostedSales]
        self._storage = node.services[CommandStorage]
        self._store = node.services[RunStore]
        self._next_try_at: dict[Sale, float] = {}

    async def handle(self, sale: Sale, request: Follow) -> Following:
        """Raises OSError or InvalidBytes."""
        for recipe in (request.base, request.inherited):
            manifest.check_size(recipe or b"")
        await trio.to_thread.run_sync(self._storage.open_space(sale.call.buyer).store.sync)
        wait = sale.record.wait
        if wait is not None and request.number >= wait.number and not sale.is_over:
            conflict = wait.conflict if request.number == wait.number else ""
            sale.go_on_waiting(
                FollowerWait(request.number, request.after, request.edited, conflict)
            )
            if request.base is not None:
                sale.replace_base(request.base)
            if request.inherited is not None:
                sale.inherit(request.inherited)
        await self._store.flush()
        wait = sale.record.wait
        return Following(has_begun=wait is None, conflict=wait.conflict if wait else "")

    async def run(self) -> None:
        while True:
            await await_beat(1.0)
            unfinished = self._sales.list_unfinished()
            busy = {(sale.call.buyer, sale.record.job) for sale in unfinished}
            tries = self._next_try_at
            self._next_try_at = {sale: tries[sale] for sale in unfinished if sale in tries}
            for sale in unfinished:
                wait = sale.record.wait
                if not wait or not wait.after or wait.conflict:
                    continue
                if any((sale.call.buyer, job) in busy for job, _ in wait.after):
                    sale.go_on_waiting(wait)
                elif trio.current_time() >= self._next_try_at.get(sale, 0):
                    self._next_try_at[sale] = trio.current_time() + _RETRY_SECONDS
                    with suppress(OSError):  # the disk may get room again
                        await self._try_to_start(sale, wait)

    async def _try_to_start(self, sale: Sale, wait: FollowerWait) -> None:
        space = self._storage.open_space(sale.call.buyer)
        counts = dict(wait.after)
        succeeded = defaultdict(list)
        for run in space.commands.values():
            outcome = run.record.outcome
            if (
                run.record.job in counts
                and run.state.is_over
                and outcome
                and outcome.exit_code == 0
            ):
                succeeded[run.record.job].append(run)
        if any(len(succeeded[job]) != count for job, count in wait.after):
            return
        conflict = ""
        try:
            recipes = [
                [await self._storage.collect(space, run) for run in succeeded[job]]
                for job, _ in wait.after
            ]
            async with space.lock:
                inherited, conflict = await trio.to_thread.run_sync(_merge, space, recipes, wait)
        except InvalidBytes as error:
            conflict = str(error)
        if sale.record.wait is not wait or sale.is_over:  # its buyer has changed it meanwhile
            return
        if conflict:
            wait.conflict = conflict[:200]
            sale.save()
        else:
            sale.inherit(inherited)


def _merge(
    space: BuyerStorage, recipes: list[list[bytes]], wait: FollowerWait
) -> tuple[bytes, str]:
    """The recipe of the merged changes, or else a path that is in conflict. Blocks."""
    jobs = [
        (entry for recipe in job for entry in space.store.read_manifest(recipe)) for job in recipes
    ]
    changes, conflicts = merge(jobs, wait.edited)
    if conflicts:
        return b"", conflicts[0].decode(errors="replace")
    recipe, chunks = cut_bytes(manifest.encode_manifest(changes.values()))
    space.store.put(chunks)
    space.store.note_use(recipe)
    space.store.read_manifest(recipe)  # raises if one run's file lies where another has a folder
    space.store.sync()
    return recipe, ""
