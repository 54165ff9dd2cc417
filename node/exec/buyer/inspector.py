"""Asks sellers about this account's commands: their use of CPU and memory, and their state."""

import trio

from econode.exec.formats import messages
from econode.exec.formats.messages import Refusal
from econode.exec.formats.queue_messages import Inspect, Inspection, RunUsage
from econode.exec.formats.states import RunState
from econode.schemas.commands import CommandUsage
from econode.schemas.jobs import JobCommand
from identity.errors import InvalidBytes
from identity.keys import parse_peer_id
from node.exec.buyer.purchases import CommandPurchases
from node.place import NodeContext
from node.problem import Problem
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import TrackedJob
from protocols.exec.series import list_busy_cores

_REPLY_SECONDS = 3.0
_RETRY_SECONDS_MAX = 900.0


class Inspector:
    def __init__(self, node: NodeContext) -> None:
        self._jobs = node.services[Jobs]
        self._purchases = node.services[CommandPurchases]

    async def read_usage(self, prefix: str) -> CommandUsage:
        """Asks the seller, unless the series has come with the outcome. Raises Problem."""
        job = self._jobs.get_own(prefix)
        if job.record.command is None:
            raise Problem("not-found", "only a single command is measured", status=404)
        if job.record.usage:
            return _describe(messages.decode(job.record.usage, RunUsage))
        inspection = await self._ask(job, job.record.command)
        if isinstance(inspection, str):
            return CommandUsage(inspection)
        if inspection.state is None:
            return CommandUsage("the partner does not have this command")
        return _describe(inspection.usage)

    async def run(self) -> None:
        """Learn which jobs of release 0.4.0 are unfetched. Only their sellers have recorded that,
        and they can say it once they have upgraded too."""
        pause_s = 1.0
        while jobs := self._list_old_jobs():
            await trio.sleep(pause_s)
            pause_s = min(2 * pause_s, _RETRY_SECONDS_MAX)
            silent_sellers = set[str]()
            for job, command in jobs:
                if command.seller in silent_sellers:
                    continue
                inspection = await self._ask(job, command)
                if isinstance(inspection, str):
                    silent_sellers.add(command.seller)
                else:
                    self._jobs.note_detached(job, inspection.state is RunState.ENDED)
        await trio.sleep_forever()

    def _list_old_jobs(self) -> list[tuple[TrackedJob, JobCommand]]:
        return [
            (job, command)
            for job in self._jobs.list_newest()
            if job.record.is_detached is None
            and (command := job.record.command)
            and command.exit_code is not None
        ]

    async def _ask(self, job: TrackedJob, command: JobCommand) -> Inspection | str:
        """The seller's response, or the reason why there is none."""
        seller = parse_peer_id(command.seller)
        request = messages.encode(Inspect(bytes.fromhex(command.run)))
        try:
            with trio.fail_after(_REPLY_SECONDS):
                data = await self._purchases.forward_request(seller, job, request)
            response: Inspection | Refusal = messages.decode(data, Inspection | Refusal)
        except trio.TooSlowError, Problem:
            return "the partner cannot be reached"
        except InvalidBytes:
            return "the partner's response cannot be read"
        if isinstance(response, Refusal):
            return "the partner does not serve this account"
        return response


def _describe(usage: RunUsage) -> CommandUsage:
    cores = tuple(round(busy, 2) for busy in list_busy_cores(usage))
    memory_bytes = tuple(size for _, size in usage.steps)
    return CommandUsage("", usage.step_ms, usage.ran_ms, cores, memory_bytes)
