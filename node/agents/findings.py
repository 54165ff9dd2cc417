"""A seller's and checker's side work: delivering results, judging, voting and heartbeats.

The committee's state lists these actions as duties. `FindingsWorker` performs them, and collects
the outcomes as `Findings` for the planner, which chooses the operations to submit. The findings are
members' storage receipts for delivered results, scores for judged results, answers in votes, and
the heartbeats that are due.

A restart loses nothing: receipts are requested again, and judges run again.

To deliver a result is to have committee members store it. To judge is to score another seller's
result with a program, the capability's judge. In a vote several sellers answer the same task, and
the majority counts. A heartbeat tells the committee that a long run is still alive.
"""

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass

import trio

from identity.errors import InvalidSeal
from identity.sealing import unseal
from node.agents.contexts import make_context
from node.agents.runs import ActiveRuns
from node.agents.work.executor import FailedRun
from node.agents.work.judging import run_judge
from node.logger.lines import about
from node.monitoring.spans import TellRun
from node.network.replication.blob_store import StoreFull
from node.network.replication.blobs import BlobUnavailable
from node.network.replication.file_transfers import FileUnavailable
from node.network.replication.receipts import NotHeld
from node.place import Place
from node.services.deliveries import Deliveries
from node.services.files import FileReplicator
from protocols.agents.answering import list_answering
from protocols.agents.due_work import list_judging
from protocols.agents.findings import Findings, HeldOutput, Outcomes, RunFailure
from protocols.ledger.duties import Duty
from protocols.ledger.operations.operation import AnyBody
from protocols.ledger.operations.tasks import Heartbeat
from protocols.ledger.state import EconomyState
from protocols.ledger.task_rules.sealed import UNREADABLE
from protocols.tasks.votes.answers import InvalidAnswers, read_output

logger = logging.getLogger("econode.agent")

JUDGING_MAX = 64
"""The most judging and voting runs that run, or wait for a worker, at once."""
DELIVERIES_MAX = 16
"""The most results that are delivered to members at once; each may be a large blob."""
GIVE_UP_MARGIN_MS = 360_000
"""A seller gives up delivering a result's files this long before the deadline, at which it would be
fined.
"""
RETRY_SECONDS = 0.05
"""The shortest wait before a due heartbeat is tried again; the previous one may not have been
executed yet.
"""


@dataclass(slots=True)
class _HeartbeatSchedule:
    """The schedule of a run's next heartbeat, which is due at `due_s` by trio's clock.

    The heartbeat is due `pause_s` after the previous one, which the committee recorded at its
    agreed time `previous_ms`. The committee would reject an earlier heartbeat.
    """

    due_s: float
    pause_s: float
    previous_ms: int

    @classmethod
    def after(cls, state: EconomyState, duty: Duty) -> _HeartbeatSchedule:
        """Schedule the duty's next heartbeat, less the part of the pause that is over already."""
        interval_s = duty.beat_interval_ms / 1000
        pause_s = interval_s / 2
        elapsed_s = max(0, state.time_ms - duty.beat_ms) / 1000
        return cls(trio.current_time() + pause_s - elapsed_s, pause_s, duty.beat_ms)


def _warn_undelivered(task: bytes, reason: str) -> None:
    logger.warning(
        "cannot deliver the result of task %s: %s",
        task.hex()[:8],
        reason,
        extra=about("delivery_failed", task=task),
    )


class FindingsWorker:
    """Performs one agent's duties to deliver, judge, vote and send heartbeats.

    `wake` is called when there are new findings. `is_paid_enough` selects the votes to take part
    in. `judges` maps a capability's id to its judge's id; None means to rerun the capability.
    """

    def __init__(
        self,
        place: Place,
        judges: Mapping[bytes, bytes | None],
        wake: Callable[[], None],
        tell_run: TellRun,
        is_paid_enough: Callable[[Duty], bool],
    ) -> None:
        self._place = place
        self._judges = judges
        self._wake = wake
        self._is_paid_enough = is_paid_enough
        self._answers: dict[tuple[bytes, int], bytes | RunFailure] = {}
        self._scores: dict[tuple[bytes, int], int | RunFailure] = {}
        self._receipts: dict[tuple[bytes, int], tuple[bytes, ...]] = {}
        """Members' storage receipts, by task and epoch (the period between two membership changes).
        The receipt of a member that has left no longer counts.
        """
        self._runs = ActiveRuns(place, tell_run, wake, JUDGING_MAX)
        self._delivering: dict[bytes, trio.CancelScope] = {}
        self._abandoned_deliveries: set[bytes] = set()
        self._heartbeats: dict[tuple[bytes, int], _HeartbeatSchedule] = {}

    def start(self, nursery: trio.Nursery, outcomes: Outcomes) -> None:
        """Start the work that the duties ask for, and forget finished tasks."""
        state = self._place.chain.state
        me = self._place.node.key.public
        duties = state.duties(me)
        self._scores = {
            (task, round_): score
            for (task, round_), score in self._scores.items()
            if (view := state.get_task(task)) is not None and view.round == round_
        }
        self._answers = {
            (task, round_): answers
            for (task, round_), answers in self._answers.items()
            if state.get_task(task) is not None
        }
        epoch = self._place.committee.epoch
        self._receipts = {
            (task, receipt_epoch): receipts
            for (task, receipt_epoch), receipts in self._receipts.items()
            if receipt_epoch == epoch and state.get_task(task)
        }
        self._end_deliveries({duty.task for duty in duties if duty.kind == "deliver"})
        for duty in duties:
            outcome = outcomes.get(duty.task)
            if (
                duty.kind == "deliver"
                and isinstance(outcome, HeldOutput)
                and (duty.task, epoch) not in self._receipts
                and duty.task not in self._delivering
                and duty.task not in self._abandoned_deliveries
                and len(self._delivering) < DELIVERIES_MAX
            ):
                self._delivering[duty.task] = trio.CancelScope()
                has_files = state.books.tasks[duty.task].delivers_files
                nursery.start_soon(self._deliver, duty.task, outcome, has_files)
        judging = []
        answering = []
        if any(not state.books.tasks[duty.task].checking.reruns for duty in duties):
            judging = list_judging(state, me, Findings(scores=self._scores))
            answering = list(filter(self._is_paid_enough, list_answering(state, me, self._answers)))
        self._runs.cancel_unneeded([*judging, *answering])
        for duty in judging:
            self._runs.start(nursery, duty, self._run_judge, self._record_score)
        for duty in answering:
            self._runs.start(nursery, duty, self._run_vote, self._record_answers)
        previous_beats = self._heartbeats
        self._heartbeats = {}
        for duty in duties:
            if duty.kind == "beat":
                beat = previous_beats.get((duty.task, duty.round))
                if beat is None or beat.previous_ms != duty.beat_ms:
                    beat = _HeartbeatSchedule.after(state, duty)
                self._heartbeats[duty.task, duty.round] = beat

    def get_findings(self) -> Findings:
        """The findings so far. A heartbeat is due after half of its interval."""
        now = trio.current_time()
        beats = {
            task: self._read_progress(task)
            for (task, _), beat in self._heartbeats.items()
            if now >= beat.due_s
        }
        epoch = self._place.committee.epoch
        receipts = {
            task: task_receipts
            for (task, receipt_epoch), task_receipts in self._receipts.items()
            if receipt_epoch == epoch
        }
        return Findings(
            scores=self._scores,
            receipts=receipts,
            beats=beats,
            answers=self._answers,
            undelivered=frozenset(self._abandoned_deliveries),
        )

    def mark_submitted(self, body: AnyBody) -> None:
        """If the submitted operation holds heartbeats, schedule the next ones."""
        if isinstance(body, Heartbeat):
            for sent in body.beats:
                beat = self._heartbeats[sent.task, sent.round]
                beat.due_s = trio.current_time() + beat.pause_s

    def get_wait_s(self, longest_s: float) -> float:
        """Seconds until the next heartbeat is due, at most `longest_s`."""
        now = trio.current_time()
        waits_s = [beat.due_s - now for beat in self._heartbeats.values()]
        return max(RETRY_SECONDS, min([longest_s, *waits_s]))

    def _read_progress(self, task: bytes) -> int:
        """The progress that the run reports, in ppm; never less than in the last heartbeat."""
        view = self._place.chain.state.get_task(task)
        reported_ppm = view.progress_ppm if view is not None else 0
        return max(reported_ppm, self._place.node.executor.read_progress(task))

    def _end_deliveries(self, due: set[bytes]) -> None:
        """Cancel the deliveries of tasks that are not in `due`, and give up those that are late.

        Lateness is judged by the committee's deadline, not by a delivery's own duration: the
        delivery may have been queued or restarted.
        """
        place = self._place
        self._abandoned_deliveries &= due
        for id_ in due - self._abandoned_deliveries:
            task = place.chain.state.books.tasks[id_]
            in_transit = task.delivers_files and (id_, place.committee.epoch) not in self._receipts
            if in_transit and place.estimate_agreed_ms() >= task.checks_ms - GIVE_UP_MARGIN_MS:
                self._abandoned_deliveries.add(id_)
                _warn_undelivered(id_, "too few members took it in time")
        for id_ in self._delivering.keys() - (due - self._abandoned_deliveries):
            self._delivering[id_].cancel()

    async def _deliver(self, task: bytes, outcome: HeldOutput, has_files: bool) -> None:
        place = self._place
        committee = place.committee
        others = [key for key in committee.members if key != place.node.key.public]
        try:
            with self._delivering[task]:
                digest = outcome.digest
                size = outcome.size_bytes
                if has_files:
                    receipts = await place.services[Deliveries].deliver(digest, size, others)
                    place.services[FileReplicator].returned.pop(task, None)
                else:
                    receipts = await place.receipts.gather({digest: size}, others)
                self._receipts[task, committee.epoch] = tuple(receipts)
            self._wake()
        except (NotHeld, FileUnavailable) as error:
            # After NotHeld, the fetch is tried again for as long as this node needs the result.
            if isinstance(error, FileUnavailable):
                self._abandoned_deliveries.add(task)
                self._wake()
            _warn_undelivered(task, str(error))
        finally:
            del self._delivering[task]

    def _record_score(self, duty: Duty, score: int | RunFailure) -> None:
        self._scores[duty.task, duty.round] = score

    def _record_answers(self, duty: Duty, answers: bytes | RunFailure) -> None:
        self._answers[duty.task, duty.round] = answers

    async def _run_judge(self, duty: Duty) -> tuple[int | RunFailure, bool]:
        """Judge a result once. Returns the score or failure, and whether that is transient."""
        node = self._place.node
        me = node.key.public
        members = [key for key in self._place.committee.members if key != me]
        holders = [key for key in duty.holders if key != me]
        try:
            input_data = await node.blobs.fetch(duty.input, duty.input_bytes, members)
            output = await node.blobs.fetch(duty.output, duty.output_bytes, holders)
        except (BlobUnavailable, StoreFull) as error:
            logger.warning(
                "cannot score the result of task %s: %s",
                duty.task.hex()[:8],
                error,
                extra=about("judge_failed", task=duty.task),
            )
            return RunFailure("blob"), True
        try:
            key, input_data = node.seals.open_given(duty.key, input_data)
        except InvalidSeal as error:
            return refuse_unreadable(duty, error), False
        if key is not None:
            try:
                output = unseal(key, output)
            except InvalidSeal:
                return 0, False  # score 0: the buyer cannot decrypt the result either
        judge = self._judges.get(duty.capability)
        context = make_context(self._place, duty)
        score = await run_judge(node.executor, duty.capability, judge, input_data, output, context)
        if isinstance(score, FailedRun):
            logger.warning(
                "the program that scores the result of task %s failed: %s: %s",
                duty.task.hex()[:8],
                score.reason,
                score.detail,
                extra=about("judge_failed", task=duty.task, reason=score.reason.value),
            )
            return RunFailure(score.reason.value), score.is_passing
        return score, False

    async def _run_vote(self, duty: Duty) -> tuple[bytes | RunFailure, bool]:
        """Run a voting task once. Returns answers or a failure, and whether that is transient."""
        node = self._place.node
        task = self._place.chain.state.get_task(duty.task)
        if task is None or not task.terms.votes:
            return RunFailure("too_late"), False
        members = [key for key in self._place.committee.members if key != node.key.public]
        try:
            input_data = await node.blobs.fetch(duty.input, duty.input_bytes, members)
            context = make_context(self._place, duty)
            outcome = await node.executor.execute(
                duty.capability, input_data, duty.task, 0, context
            )
            if isinstance(outcome, FailedRun):
                _warn_vote_failed(duty, f"{outcome.reason}: {outcome.detail}")
                return RunFailure(outcome.reason.value), outcome.is_passing
            return read_output(task.terms.votes, outcome.output), False
        except InvalidAnswers as error:
            _warn_vote_failed(duty, str(error))
            return RunFailure("invalid_answers"), False
        except (BlobUnavailable, StoreFull) as error:
            _warn_vote_failed(duty, str(error))
            return RunFailure("blob"), True


def _warn_vote_failed(duty: Duty, reason: str) -> None:
    extra = about("vote_failed", task=duty.task)
    logger.warning(
        "cannot answer task %s, on which nodes vote: %s", duty.task.hex()[:8], reason, extra=extra
    )


def refuse_unreadable(duty: Duty, error: InvalidSeal) -> RunFailure:
    """Log that an encrypted input cannot be decrypted, and return the failure to report."""
    logger.warning(
        "task %s: its input cannot be read: %s",
        duty.task.hex()[:8],
        error,
        extra=about("input_unreadable", task=duty.task),
    )
    return RunFailure(UNREADABLE)
