"""Converts the progress of tasks into OpenTelemetry spans.

The ids of a task's spans are derived from the task's id, so independent nodes write into one trace.
The buyer's node reports the task and its states, and each node reports its own runs.
"""

import hashlib
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

import trio

from crdt.facts import TaskOpened
from crdt.subjects import TaskFact
from crdt.tasks import ENDED_STATES, TaskRow, fold_task
from identity.keys import compute_peer_id
from node.place import NodeContext, Place
from protocols.agents.findings import RunFailure
from protocols.ledger.duties import Duty
from protocols.step import BatchToStore, Certified, Transferred

NS_PER_MS = 1_000_000
LAG_MS_MAX = 5_000
"""The most that a committee's agreed time is assumed to lag behind the local clock, for a batch
that this node executes without delay.
"""

TellRun = Callable[[Place, Duty, float, object], None]
"""Called after each run of a capability or a judge; see `TaskSpans.tell_run`."""
Attributes = dict[str, str | int]


@dataclass(frozen=True, slots=True)
class Span:
    """One OpenTelemetry span in the trace of a task.

    `parent` is the parent span. The span gets a random id if `id` is not set. `failure` describes
    the error, if any.
    """

    task: bytes
    name: str
    id: bytes | None
    parent: bytes | None
    began_ns: int
    ended_ns: int
    attributes: Attributes
    failure: str | None


@dataclass(frozen=True, slots=True)
class RunTracer:
    """Holds the callback through which this node reports each task that it runs, so that the run
    appears in the task's trace."""

    tell_run: TellRun


def make_root_id(task: bytes) -> bytes:
    """The id of the span of the whole task; `econode/client/tracing.py` links to it."""
    return task[16:24]


def make_state_id(task: bytes, round_: int, state: str) -> bytes:
    return hashlib.sha256(task + bytes([round_]) + state.encode()).digest()[:8]


@dataclass(slots=True)
class _TracedTask:
    """The tracing state of an unfinished task that this node submitted.

    `began_ns` is when it entered its current state, or None if this node did not see that.
    """

    place: Place
    row: TaskRow
    attributes: Attributes
    opened_ns: int
    began_ns: int | None


class TaskSpans:
    """Builds OpenTelemetry spans for tasks from the events in the committees' logs, and passes each
    finished span to `send`."""

    def __init__(self, node: NodeContext, send: Callable[[Span], None]) -> None:
        self._node = node
        self._send = send
        self._tasks: dict[bytes, _TracedTask] = {}

    async def load(self) -> None:
        """Go on with the tasks that were under way when the node ended. Raises LedgerError."""
        for place in self._node.places.values():
            for row in await self._node.ledger.read_tasks_open(place.id):
                if place.chain.state.get_task(row.task) is not None:  # the ledger may lag behind
                    self._track_if_own(place, row, row.opened_ms * NS_PER_MS, None)

    def on_executed(self, executed: BatchToStore) -> None:
        # Date the spans by the local clock, since the agreed time lags by up to a second. The cap
        # makes old batches, which the node executes while catching up, keep about their real time.
        at_ns = min(time.time_ns(), (executed.time_ms + LAG_MS_MAX) * NS_PER_MS)
        place = self._node.places.get(executed.committee)  # not there while it is opened
        for fact in executed.facts:
            if not isinstance(fact, TaskFact):
                continue
            task = self._tasks.get(fact.task)
            row = fold_task(None if task is None else task.row, fact, executed.time_ms)
            if task is not None and row is not None:
                self._advance(task, row, at_ns)
            elif isinstance(fact, TaskOpened) and place is not None and row is not None:
                self._track_if_own(place, row, at_ns, at_ns)

    def on_transferred(self, transferred: Transferred) -> None:
        """Handle a skip to a snapshot: forget the tasks that have ended meanwhile, and when the
        others entered their current states.
        """
        for id_, task in list(self._tasks.items()):
            if task.place.id == transferred.committee:
                task.began_ns = None
                if task.place.chain.state.get_task(id_) is None:
                    del self._tasks[id_]

    def on_certified(self, certified: Certified) -> None:
        """Nothing to do: spans follow from executed batches."""

    def tell_run(self, place: Place, duty: Duty, began_s: float, result: object) -> None:
        """Send the span of a run or judgement that lasted from `began_s` (trio's clock) to now."""
        ended_ns = time.time_ns()
        state = "working" if duty.phase in ("lease", "delivery") else "verifying"
        attributes = _describe_task(place, duty.task, duty.capability)
        verb = "judge" if duty.kind in ("judge", "reveal_score") else "run"
        span = Span(
            task=duty.task,
            name=f"{verb} {attributes['econode.capability']}",
            id=None,
            parent=make_state_id(duty.task, duty.round, state),
            began_ns=ended_ns - round((trio.current_time() - began_s) * 1e9),
            ended_ns=ended_ns,
            attributes=attributes,
            failure=result.reason if isinstance(result, RunFailure) else None,
        )
        self._send(span)

    def _track_if_own(
        self, place: Place, row: TaskRow, opened_ns: int, began_ns: int | None
    ) -> None:
        if row.requester == self._node.key.public:
            attributes = _describe_task(place, row.task, row.capability)
            self._tasks[row.task] = _TracedTask(place, row, attributes, opened_ns, began_ns)

    def _advance(self, task: _TracedTask, row: TaskRow, at_ns: int) -> None:
        """Send the span of the state that the task has left, and at its end the task's own span."""
        before = task.row
        task.row = row
        if (before.state, before.round) == (row.state, row.round):
            return
        root = make_root_id(row.task)
        if task.began_ns is not None and task.began_ns < at_ns:
            is_restarted_or_failed = row.state in ("opened", "bidding", "failed")
            has_round_failed = before.state != "opened" and is_restarted_or_failed
            span = Span(
                task=row.task,
                name=before.state,
                id=make_state_id(row.task, before.round, before.state),
                parent=root,
                began_ns=task.began_ns,
                ended_ns=at_ns,
                attributes=task.attributes | _describe_agreement(before),
                failure=row.reason if has_round_failed else None,
            )
            self._send(span)
        task.began_ns = at_ns
        if row.state in ENDED_STATES:
            del self._tasks[row.task]
            span = Span(
                task=row.task,
                name=f"task {task.attributes['econode.capability']}",
                id=root,
                parent=None,
                began_ns=task.opened_ns,
                ended_ns=at_ns,
                attributes=task.attributes | _describe_agreement(row),
                failure=row.reason if row.state == "failed" else None,
            )
            self._send(span)


def _describe_task(place: Place, task: bytes, capability: bytes) -> Attributes:
    """The attributes that all spans of a task share. Sellers may give one capability different
    names, so the most common one is used.
    """
    offered = (item for _, items in place.chain.state.offers() for item in items)
    names = Counter(item.name for item in offered if item.id == capability)
    name = capability.hex()
    if names:
        [(name, _)] = names.most_common(1)
    return {
        "econode.task": task.hex(),
        "econode.capability": name,
        "econode.committee": place.name,
    }


def _describe_agreement(row: TaskRow) -> Attributes:
    if row.winner is None or row.price is None:
        return {}
    return {"econode.executor": compute_peer_id(row.winner), "econode.price": row.price}
