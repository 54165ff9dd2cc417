"""Sends the standard error output and progress of tasks that run here to the nodes that submitted
them, and fetches the same for this node's tasks that run elsewhere."""

from node.network.replication.task_logs import TaskLogs
from node.place import NodeContext
from protocols.tasks.task_logs import FAILURE_CHARS_MAX, TEXT_BYTES_MAX, RunReport, WantTaskLog


class RunReports:
    """Exchanges the standard error output and progress of tasks between the node that runs a task
    and the node that submitted it.

    `links` carries the requests and responses.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self.links = TaskLogs(node.key, node.transport, self._list_members, self._handle_request)

    async def ask(self, committee: bytes, task: bytes, agent: bytes, offset: int) -> RunReport:
        """Get the report of the node `agent` on a task that this node opened. Raises
        ReportUnavailable."""
        if agent == self._node.key.public:
            return self._make_report(task, offset)
        return await self.links.ask(committee, task, agent, offset)

    def _list_members(self, committee: bytes) -> tuple[bytes, ...]:
        place = self._node.places.get(committee)
        return () if place is None else place.committee.members

    async def _handle_request(self, request: WantTaskLog) -> RunReport | None:
        place = self._node.places.get(request.committee)
        if place is None:
            return None
        if self._node.executor.logs.get(request.task) is None and (
            place.light or place.is_account(request.requester)
        ):
            return RunReport()  # this node may not even know the task yet
        task = place.chain.state.books.tasks.get(request.task)
        row = task or await self._node.ledger.get_task(place.id, request.task)
        requester: bytes | None = None
        if row:
            requester = row.requester
        elif place.light:
            requester = place.light.get_requester(request.task)
        if requester != request.requester:
            return None
        return self._make_report(request.task, request.offset)

    def _make_report(self, task: bytes, offset: int) -> RunReport:
        executor = self._node.executor
        log = executor.logs.get(task)
        if log is None:
            return RunReport()
        start, text = log.errors.read(offset, TEXT_BYTES_MAX)
        return RunReport(
            running=log.running > 0,
            progress_ppm=executor.read_progress(task),
            offset=start,
            end=log.errors.end,
            text=text,
            failure=log.failure[:FAILURE_CHARS_MAX],
            limit=log.limit,
        )
