"""Lets an uploaded command follow another: `after` over HTTP.

No project exists here against which changes could be judged, so they never go to another seller.
A follower runs at the seller of the jobs before it, which lays their changes over its files.
"""

from contextlib import suppress

import msgspec

from econode.exec.folders.baseline import JobCircumstances
from econode.exec.folders.travelling import TravelFacts
from econode.exec.formats.messages import OFFSET_PAST_LOG_END, Poll, Progress
from econode.exec.formats.queue_messages import PREDECESSORS_MAX
from econode.project.file_kinds import FolderFacts
from econode.schemas.starts import ChainPlan
from node.exec.buyer.asked_seller import AskedSeller
from node.exec.buyer.chains import Chains
from node.exec.buyer.purchases import CommandPurchases
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.problem import Problem
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import TrackedJob

_NO_FACTS = TravelFacts(JobCircumstances(), set(), set(), FolderFacts({}, set(), set(), set()), {})


class UploadedChains:
    """Methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._jobs = node.services[Jobs]

    async def find_seller(self, prefix: str, follower: TrackedJob, path: bytes) -> str:
        """The seller that has the results of a job, and of all jobs before that."""
        seller = ""
        for job in self._list_chain(prefix):
            record, shown = job.record, job.describe(read_clock_ms())
            name = f"job {record.id.hex()[:12]}"
            command = record.command
            is_alike = (
                command
                and command.folder == path.decode()
                and record.grant == follower.record.grant
            )
            if command is None or not is_alike:
                detail = f"expected a command that you have uploaded for this `project`, got {name}"
                raise _refuse(detail, "see GET /v1/jobs")
            if shown.state in ("failed", "cancelled"):
                cause = shown.reason or "it was cancelled"
                raise _refuse(f"{name} has not succeeded: {cause}", "run it again first")
            seller = command.seller
            asked = AskedSeller(self._node.services[CommandPurchases], job, seller, for_client=True)
            poll = Poll(bytes.fromhex(command.run), OFFSET_PAST_LOG_END)
            if not (await asked.request(poll, Progress)).is_known:
                detail = f"the files of {name} were downloaded, or its seller no longer has them"
                raise _refuse(detail, "upload them with the order, and leave out `after`")
        return seller

    async def link(self, follower: TrackedJob, prefix: str) -> None:
        """Tell a bought follower what it waits for."""
        try:
            predecessors = tuple(job.record.id.hex() for job in self._list_chain(prefix))
            plan = ChainPlan(predecessors, (), msgspec.msgpack.encode(_NO_FACTS))
            await self._node.services[Chains].accept(follower, plan)
        except Problem:  # it would wait for ever
            with suppress(Problem):  # the first error is the one to report
                await self._jobs.cancel(follower.record.id.hex())
            raise

    def _list_chain(self, prefix: str) -> list[TrackedJob]:
        """A job and those that it follows, the oldest first."""
        jobs = [self._jobs.get_own(prefix)]
        while earlier := jobs[-1].record.after:
            if len(jobs) >= PREDECESSORS_MAX:
                detail = f"expected at most {PREDECESSORS_MAX:,} jobs in a chain"
                raise _refuse(detail, "upload their files with the order")
            jobs.append(self._jobs.get_own(earlier))
        return jobs[::-1]


def _refuse(detail: str, remedy: str) -> Problem:
    return Problem("invalid-request", detail, where="after", remedy=remedy, status=409)
