"""Gets the standard error output and progress of a task that this node submitted, for the HTTP
API."""

import codecs
from typing import cast

from crdt.tasks import TaskRow
from identity.keys import compute_peer_id
from node.logger.lines import escape
from node.network.replication.task_logs import ReportUnavailable
from node.place import Place
from node.problem import Problem
from node.schemas.task_options import TaskState
from node.tasks.failures import FailureInquiries
from node.tasks.run_reports import RunReports
from node.tasks.schemas import TaskLog
from protocols.tasks.task_logs import RunReport


async def read_task_log(place: Place, row: TaskRow, agent: str | None, offset: int) -> TaskLog:
    """Fetch the next piece of a task's standard error from its seller.

    `agent` and `offset` come from the previous piece. If the task has since moved to another
    seller, reading starts again at 0. Raises Problem (not-requester, logs-unavailable).
    """
    task = row.task.hex()
    state = cast(TaskState, row.state)
    if row.requester != place.node.key.public:
        raise Problem(
            "not-requester",
            "only the requester can read a task's log, and this task was submitted by"
            f" {compute_peer_id(row.requester)}",
            remedy="ask that account's node",
            status=409,
        )
    executor = await place.services[FailureInquiries].find_executor(row)
    if executor is None:
        return TaskLog(task=task, state=state)
    seller_id = compute_peer_id(executor)
    offset = offset if agent in (None, seller_id) else 0
    try:
        report = await place.services[RunReports].ask(place.id, row.task, executor, offset)
    except ReportUnavailable as error:
        raise Problem(
            "logs-unavailable",
            f"cannot get the log from agent {seller_id}, the node that ran the task: {error}",
            remedy="`econode task show TASK` shows the committee's record of the task",
            status=409,
        ) from None
    text, consumed_bytes = decode_report_text(report)
    return TaskLog(
        task=task,
        state=state,
        agent=seller_id,
        text=text,
        offset=min(report.offset + consumed_bytes, report.end) if report.end else offset,
        more=consumed_bytes > 0 and report.offset + len(report.text) < report.end,
        skipped=max(0, report.offset - offset),
        running=report.running,
        progress_ppm=report.progress_ppm,
        failure=escape(report.failure),
    )


def decode_report_text(report: RunReport) -> tuple[str, int]:
    """Decode the text of a seller's report, and escape its control characters except line ends.
    Also returns the number of bytes consumed: a character that is cut in two is left for the next
    piece.
    """
    decoder = codecs.getincrementaldecoder("utf-8")(errors="replace")
    is_last = not report.running and report.offset + len(report.text) >= report.end
    text = decoder.decode(report.text, final=is_last).replace("\r\n", "\n").replace("\r", "\n")
    lines = (escape(line.expandtabs()) for line in text.split("\n"))
    undecoded, _ = decoder.getstate()
    return "\n".join(lines), len(report.text) - len(undecoded)
