"""Explains to the user why a task failed: which node ran it, what that node reports, and what to
change.

The log holds only a one-word reason for each failure. The details come from the node that ran the
task (`agent` in the code: its seller or a checker), which gives them only to the buyer. They are
requested as soon as the failure is in the log, because that node may go offline.
"""

from dataclasses import dataclass, fields

import trio

from crdt.facts import Awarded, Fact, InputRejected, TaskEnded, WorkFailed
from crdt.tasks import REJECTED, TaskRow, find_failure_code
from econode.formats import failure_codes
from identity.keys import compute_peer_id
from identity.schema import U63_MAX
from node.agents.work.limits import CallLimits
from node.ledger.history import read_task_facts
from node.logger.lines import escape
from node.network.replication.task_logs import ReportUnavailable
from node.pbft.listeners import Woken
from node.place import Place
from node.tasks.run_reports import RunReports
from protocols.bounded import put_newest
from protocols.step import BatchToStore
from protocols.tasks.task_logs import RunReport

CACHED_TASKS_MAX = 4_096
"""The most tasks whose explanation is kept, and also the most that wait to be explained."""
CONCURRENT_REQUESTS_MAX = 8
"""The most reports that are requested at once, in the background."""
ASK_AGAIN_SECONDS = 10.0
"""A node that could not be asked is not asked again for this long."""


_RUN_FAILURE_CODES = frozenset(
    {
        failure_codes.RUN_FAILED,
        failure_codes.RUN_CRASHED,
        failure_codes.INVALID_ANSWERS,
        failure_codes.SELLER_WITHDREW,
        failure_codes.SELLER_UNREACHABLE,
        failure_codes.TOO_FEW_ANSWERS,
    }
)
"""The failure codes whose text in the task's record may end with the one-word reason that a seller
gave for its failed run.
"""
_POSSIBLE_RUN_FAILURE_CODES = _RUN_FAILURE_CODES | {
    failure_codes.NO_BID,
    failure_codes.NO_SELLER_FREE,
    failure_codes.TOO_FEW_SCORES,
    failure_codes.TOO_FEW_IDENTICAL,
}
"""The failure codes for which it is worth looking in the log for a failed run, which may be the
real cause.
"""
_LIMITS = frozenset(limit.name for limit in fields(CallLimits))
_CORRECT_INPUT = "correct the input"
_SEE_LOGS = "`econode task logs TASK` shows its standard error"
_REMEDIES = {
    "crashed": "submit it again, or tell the agent's owner",
    "timeout": "split the work, or ask the agent's owner to raise the limit wall_s or cpu_s",
    "memory": "split the work, or ask the agent's owner to raise the limit memory_bytes",
    "output": "split the work, or ask the agent's owner to raise the limit output_bytes_max",
    "deadline": "the run exceeded the task's deadline or lease: give a longer one",
    "unreachable": "the agent's program or node was unreachable: submit it again later",
    "refused": "the agent's service refused the run: submit it again later",
    "blob": "the agent could not fetch the input or store the result: submit it again later",
    "file": "put the file again, keep this node running, and submit the task again",
    "underpaid": "the agent asks more for a run: leave out the check fee and budget, or raise them",
    "withdrawn": "the agent has withdrawn its offer: submit it again",
    "unreadable": "the agent could not decrypt the input: submit it again",
    "invalid_answers": "its answers do not fit the questions: check their number and form",
}


@dataclass(frozen=True, slots=True)
class _Cause:
    """One failed attempt at a task: the node that failed (`agent`), the attempt (`round`) and why.

    `headline` describes the failure and ends with the one-word reason recorded in the log.
    """

    agent: bytes
    round: int
    headline: str
    word: str


class FailureInquiries(Woken):
    """Asks other nodes, in the background, why they failed to run this node's tasks, and keeps
    their explanations for the user.

    There is one instance for each committee.
    """

    def __init__(self, place: Place, reports: RunReports) -> None:
        super().__init__()
        self._place = place
        self._reports = reports
        self._todo: dict[bytes, None] = {}
        self._explanations: dict[bytes, tuple[tuple[str, int], str]] = {}
        """By task: its recorded reason and its attempt (`round`), and the explanation that was made
        for them. The explanation is outdated once either changes.
        """
        self._received_reports: dict[tuple[bytes, bytes, int], RunReport] = {}
        """The reports received, by task, reporting node and round."""
        self._unreachable: dict[bytes, tuple[float, str]] = {}
        """By unreachable node: the time until which it is not asked, and why."""

    def on_executed(self, executed: BatchToStore) -> None:
        for fact in executed.find(WorkFailed, TaskEnded):
            if not isinstance(fact, TaskEnded) or fact.outcome == "failed":
                put_newest(self._todo, fact.task, None, CACHED_TASKS_MAX)
                self._news.set()

    async def run(self) -> None:
        """Explain the failures of this node's tasks as they come, until cancelled."""
        node = self._place.node
        limiter = trio.CapacityLimiter(CONCURRENT_REQUESTS_MAX)

        async def explain(task: bytes) -> None:
            async with limiter:
                row = await node.ledger.get_task(self._place.id, task)
                if row is not None and row.requester == node.key.public:
                    await self.explain(row)

        while True:
            await self._news.wait()
            self._news = trio.Event()
            todo = self._todo
            self._todo = {}
            await self._place.flush()
            async with trio.open_nursery() as nursery:
                for task in todo:
                    nursery.start_soon(explain, task)

    def get_cached_explanation(self, row: TaskRow) -> str | None:
        """The cached explanation of the task's failure, if any. No other node is asked."""
        cached_for, text = self._explanations.get(row.task, (None, None))
        return text if cached_for == (row.reason, row.round) else None

    async def explain(self, row: TaskRow) -> str | None:
        """Explain the task's failure in full; None unless a failed run is the cause."""
        if not row.reason or row.state in ("settled", "cancelled"):
            return None
        cause = await self._find_cause(row)
        if cause is None:
            return None
        agent = f"agent {compute_peer_id(cause.agent)}"
        if not cause.word:
            remedy = "submit it again, with a longer deadline or lease if its run needs that"
            text = f"{cause.headline} ({agent}); {remedy}"
        else:
            report, obstacle = await self._fetch_report(row, cause)
            caveat = f"; details are unavailable: {obstacle}" if obstacle else ""
            text = (
                f"{_join_headline_and_report(cause, report)} ({agent}{caveat});"
                f" {_choose_remedy(row, cause, report)}"
            )
        put_newest(self._explanations, row.task, ((row.reason, row.round), text), CACHED_TASKS_MAX)
        return text

    async def find_executor(self, row: TaskRow) -> bytes | None:
        """The seller that runs the task, or ran it last."""
        if row.winner:
            return row.winner
        awards = await self._read_facts(row, Awarded)
        return awards[0].winner if awards else None

    async def _find_cause(self, row: TaskRow) -> _Cause | None:
        code = find_failure_code(row)
        if code == failure_codes.INPUT_REJECTED:
            for fact in await self._read_facts(row, InputRejected):
                agent = row.winner if row.winner in fact.parties else fact.parties[0]
                return _Cause(agent or b"", fact.round, escape(row.reason), escape(fact.code))
        winners = {fact.round: fact.winner for fact in await self._read_facts(row, Awarded)}
        if code == failure_codes.SELLER_SILENT and winners:
            return _Cause(winners[max(winners)], max(winners), row.reason, "")
        failures = await self._read_facts(row, WorkFailed)
        if not failures or code not in _POSSIBLE_RUN_FAILURE_CODES:
            return None
        seller_failures = (fact for fact in failures if winners.get(fact.round) == fact.party)
        last = next(seller_failures, failures[0])
        reason = escape(last.reason)
        if code in _RUN_FAILURE_CODES and row.reason.endswith(last.reason):
            headline = escape(row.reason)
        else:
            role = "an executor" if winners.get(last.round) == last.party else "a verifier"
            headline = f"{escape(row.reason)}, after {role} failed: {reason}"
        return _Cause(last.party, last.round, headline, reason)

    async def _read_facts[F: Fact](self, row: TaskRow, kind: type[F]) -> list[F]:
        """The task's newest log events of one kind, newest first."""
        facts = await read_task_facts(self._place.node.ledger, self._place.id, row.task, kind)
        return [fact for _, fact in facts]

    async def _fetch_report(self, row: TaskRow, cause: _Cause) -> tuple[RunReport, str]:
        """Get the failed node's report. Without one, returns an empty report and the reason."""
        if row.requester != self._place.node.key.public:
            return RunReport(), "only the requester can read them"
        key = (row.task, cause.agent, cause.round)
        retry_at, obstacle = self._unreachable.get(cause.agent, (0.0, ""))
        if key in self._received_reports:
            return self._received_reports[key], ""
        if obstacle and trio.current_time() < retry_at:
            return RunReport(), obstacle
        try:
            report = await self._reports.ask(self._place.id, row.task, cause.agent, U63_MAX)
        except ReportUnavailable as error:
            backoff = (trio.current_time() + ASK_AGAIN_SECONDS, str(error))
            put_newest(self._unreachable, cause.agent, backoff, CACHED_TASKS_MAX)
            return RunReport(), str(error)
        report = RunReport(end=report.end, failure=report.failure, limit=report.limit)
        put_newest(self._received_reports, key, report, CACHED_TASKS_MAX)
        return report, ""


def _join_headline_and_report(cause: _Cause, report: RunReport) -> str:
    """Join the headline and the node's report, without repeating a word such as "KeyError"."""
    # Only this node's own advice may quote commands in backticks.
    detail = escape(report.failure).replace("`", "'")
    for repeated in (cause.word, cause.word.replace("exit", "exit code", 1)):
        if detail == repeated or detail.startswith(f"{repeated}:"):
            return cause.headline + detail.removeprefix(repeated)
    return f"{cause.headline}: {detail}" if detail else cause.headline


def _choose_remedy(row: TaskRow, cause: _Cause, report: RunReport) -> str:
    if find_failure_code(row) == failure_codes.INPUT_REJECTED:
        return _CORRECT_INPUT
    if report.limit in _LIMITS:
        return (
            f"split the work, or ask the agent's owner to raise {report.limit} ([limits] in "
            "config.toml, or `econode serve --limit`)"
        )
    remedy = _REMEDIES.get(cause.word, _REMEDIES["crashed"])
    return f"{remedy}; {_SEE_LOGS}" if report.end else remedy


def describe_rejection(code: str, detail: str, agent: bytes) -> str:
    """Explain why one input of a multi-input task was rejected, worded as for a single task."""
    cause = _Cause(agent, 0, escape(REJECTED + code), escape(code))
    summary = _join_headline_and_report(cause, RunReport(failure=detail))
    return f"{summary} (agent {compute_peer_id(agent)}); {_CORRECT_INPUT}"
