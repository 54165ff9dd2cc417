"""The node's seller and checker in one committee: it bids, runs tasks and submits results.

After each relevant batch the `Agent` reads its duties, the actions that the committee's state
expects of it. It runs the requested capabilities, and submits the operations that the planner
(`protocols/agents`) chooses. A result is first "sealed" (committed to by a hash), then revealed.

A restart loses nothing: duties follow from the state, salts from the key, and results from the blob
store or from running again.

A capability is a type of task, and the agent's "offer" tells the committee which capabilities it
sells. A task has numbered rounds, each a new attempt at it. A salt is the secret that is hashed
with a bid or result to hide it.
"""

import hashlib
import logging
from dataclasses import replace
from functools import partial
from operator import attrgetter

import trio

from crdt import facts
from identity.errors import InvalidSeal
from identity.keys import PrivateKey
from identity.sealing import agree, seal_result
from node.agents.capabilities import LEASE_SECONDS, SoldCapabilities
from node.agents.contexts import make_context
from node.agents.findings import FindingsWorker, refuse_unreadable
from node.agents.lagging import REVEALS, is_close_behind
from node.agents.outputs import Outputs
from node.agents.pack_runs import run_pack
from node.agents.pricing.bids import OwnBids
from node.agents.recall import find_committed_result
from node.agents.runs import ActiveRuns
from node.agents.silent_auctions import SilentAuctions
from node.agents.spot_checks import SpotChecker
from node.agents.work.executor import FailedRun
from node.logger.lines import about
from node.monitoring.spans import TellRun
from node.network.replication.blob_store import StoreFull
from node.network.replication.blobs import BlobUnavailable
from node.pbft.listeners import Woken
from node.place import Place
from protocols.agents.answering import select_offerable
from protocols.agents.due_work import list_judging, list_sealed_work, list_work
from protocols.agents.findings import HeldOutput, InputRejection, Outcome, RunFailure
from protocols.agents.plan import Planner
from protocols.agents.plan_offer import are_offer_details_current, make_offer
from protocols.agents.strategies import cost_plus
from protocols.auction.commit_reveal import encode_rejection
from protocols.ledger.duties import Duty
from protocols.ledger.operations.operation import BLOB_BYTES_MAX, Inventory, Offer
from protocols.ledger.task_rules.strikes import drop_struck
from protocols.step import BatchToStore

logger = logging.getLogger("econode.agent")

PAYMENTS = frozenset({facts.Paid, facts.PaidAll, facts.FeesShared})
"""Facts (ledger events) that give the agent nothing to do."""
_ROUTINE_FACTS = PAYMENTS | {
    facts.Charged,
    facts.TaskOpened,
    facts.BiddingOpened,
    facts.BidCommitted,
    facts.BidsClosed,
    facts.BidRevealed,
    facts.Awarded,
    facts.WorkCommitted,
    facts.VerifiersDrawn,
    facts.WorkClosed,
    facts.WorkRevealed,
    facts.DeliveryBegan,
    facts.OutputHeld,
    facts.SampleOpened,
    facts.SpotChecked,
    facts.Progressed,
    facts.Accepted,
    facts.Settled,
    facts.Metered,
    facts.TaskEnded,
}
"""Facts that give the agent work only if they change its duties."""
_duty_key = attrgetter("kind", "task", "round", "phase", "deadline_ms", "beat_ms", "key", "output")
STOPPED = RunFailure("unreachable")
"""The failure that a stopping node reports for its runs. With this reason the committee may award
the task to the same agent again.
"""
RUNS_MAX = 64
"""The most runs that are under way or wait for a worker process. Further duties are left until a
run ends.
"""
BLOBS_SEARCHED_MAX = 10_000
"""After a restart, the agent searches this many of the newest blobs for a committed result."""
NEXT_RUN_SECONDS, QUICK_RUNS_SECONDS = 0.05, 0.15
"""The agent reports short runs together. It waits up to NEXT_RUN_SECONDS for the next run to end,
and up to QUICK_RUNS_SECONDS in all.
"""
_DISCOVERY_SECONDS = 20.0
"""How long the first offer waits while the node still discovers capabilities to add to it."""
_AWAIT_POLL_SECONDS = 0.1
OFFER_PAUSE_SECONDS = 5.0
"""The least time between two offers, even after the committee has paused this agent.

Changes of `SoldCapabilities`, such as a program that starts or stops serving, are submitted as soon
as no earlier offer is pending.
"""


class Agent(Woken):
    """Bids, runs tasks and checks results for the node's own key, in one committee.

    If the node is a committee member, it also submits inventories: when a task's phase is overdue,
    it lists the accounts whose operations for that phase it has received. The agents of all
    committees share the node's `CapabilityExecutor`, and so its worker processes.
    """

    def __init__(self, place: Place, offers: SoldCapabilities, tell_run: TellRun) -> None:
        super().__init__()
        self._place = place
        self._node = node = place.node
        self._offers = offers
        self._planner = Planner(
            committee=place.committee,
            me=node.key.public,
            secret=compute_agent_secret(node.key),
            strategy=cost_plus,  # unused: `offers.strategies` has every capability
            costs=offers.costs,
            strategies=offers.strategies,
            agree=partial(agree, node.key),
            resources=offers.resources,
            buyers=offers.buyers,
            is_blocked=lambda buyer: offers.is_blocked(buyer),
        )
        self._outcomes: dict[bytes, Outcome] = {}
        self._outcome_duties: dict[bytes, Duty] = {}
        """The duty that produced each outcome, so that a failure is retried in a later round."""
        self._outputs = Outputs(node.blobs.store)
        self._runs = ActiveRuns(place, tell_run, self._note_run_ended, RUNS_MAX)
        self._recovery_runs = ActiveRuns(place, tell_run, self._note_run_ended, RUNS_MAX)
        """The runs that recover, after a restart, the results that the agent had committed to. They
        search the blob store first, and otherwise run the task again.
        """
        self._silent_auctions = SilentAuctions()
        self._run_ended = trio.Event()
        self._began_at = self._offered_at = float("-inf")
        self._has_given_up = False
        self._postponed: set[tuple[bytes, int]] = set()
        self._seen: object = None
        """The value of `_snapshot_work` after the last pass of `run`. None during a pass, or while
        the node is behind the committee.
        """
        self._submitted_changes = 0
        """The value of `SoldCapabilities.changes` when the last offer was submitted."""
        self._finder = FindingsWorker(
            place,
            offers.judges,
            lambda: self._news.set(),
            tell_run,
            self._planner.is_paid_enough,
        )
        self._checker = SpotChecker(place, self._planner, lambda: self._news.set(), tell_run)
        self._own_bids = OwnBids(place, offers.pricers, lambda: self._news.set())
        node.executor.health.on_change.append(lambda: self._news.set())

    def on_executed(self, executed: BatchToStore) -> None:
        self._own_bids.on_executed(executed)
        if (
            self._seen is None
            or self._place.chain.state.books.auctions
            or not _ROUTINE_FACTS.issuperset(map(type, executed.facts))
            or self._seen != self._snapshot_work()
        ):
            self._seen = None
            self._news.set()

    def _snapshot_work(self) -> object:
        """The agent's duties, and its number of pending operations.

        While both are unchanged, another pass would submit nothing new.
        """
        duties = self._place.chain.state.duties(self._node.key.public)
        return list(map(_duty_key, duties)), len(self._place.account)

    async def run(self) -> None:
        """Act until cancelled."""
        self._began_at = trio.current_time()
        self._news.set()
        async with trio.open_nursery() as nursery:
            while True:
                longest_s = _AWAIT_POLL_SECONDS if self._postponed else OFFER_PAUSE_SECONDS
                wait_s = self._silent_auctions.get_wait_s(longest_s)
                with trio.move_on_after(self._finder.get_wait_s(wait_s)):
                    await self._news.wait()
                self._news = trio.Event()
                self._seen, self._postponed = None, set()
                if self._planner.resources is not self._offers.resources:
                    self._planner = replace(self._planner, resources=self._offers.resources)
                    self._checker.planner = self._planner
                if not self._place.seat.catch_up.is_behind():
                    position = self._place.chain.get_position()
                    await self._await_quick_runs(self._start_work(nursery))
                    if position == self._place.chain.get_position():
                        self._news = trio.Event()  # the steps below already cover the ended runs
                    self._submit_offer()
                    self._finder.start(nursery, self._outcomes)
                    self._checker.start(nursery, STOPPED if self._has_given_up else None)
                    self._postponed = self._list_postponed_bids()
                    self._own_bids.start(nursery, self._may_bid, self._postponed)
                    self._submit_planned()
                    self._seen = self._snapshot_work()
                elif is_close_behind(self._place):
                    self._submit_planned(only_reveals=True)

    def _may_bid(self, duty: Duty) -> bool:
        is_away = duty.capability in self._offers.list_away()
        return not is_away and self._planner.is_willing(self._place.chain.state, duty)

    def give_up(self) -> None:
        """Report all runs as failed from now on, because the node is stopping.

        A reported failure costs the seller less than a missed deadline.
        """
        self._has_given_up = True
        self._news.set()

    def _expects_programs(self) -> bool:
        """Whether the node has just started, so that serving programs will soon register again."""
        is_early = trio.current_time() < self._began_at + LEASE_SECONDS
        return is_early and not self._offers.is_closed

    def _is_awaited(self, capability: bytes) -> bool:
        """Whether the capability's program may be about to return. To pass on its tasks or to give
        them up now would fail them, if this is their only seller."""
        return self._expects_programs() and not self._offers.is_priced(capability)

    def _list_postponed_bids(self) -> set[tuple[bytes, int]]:
        """The tasks and rounds whose bids wait for a program.

        They wait for at most half of their phase, since a silent seller is paused.
        """
        if not self._expects_programs():
            return set()
        books = self._place.chain.state.books
        return {
            (task.id, task.round)
            for task in books.list_invitations(self._node.key.public)
            if self._is_awaited(task.capability)
            and task.stage_deadline_ms - self._place.estimate_agreed_ms()
            > books.get_parameters(task).bid_phase_ms / 2
        }

    def _submit_offer(self) -> None:
        """Submit this agent's offer at the start, on changes, and after the committee paused it."""
        is_changed = self._offers.changes != self._submitted_changes
        if not is_changed and trio.current_time() < self._offered_at + OFFER_PAUSE_SECONDS:
            return
        if (
            self._offers.is_discovering
            and trio.current_time() < self._began_at + _DISCOVERY_SECONDS
        ):
            return  # a second offer would cost a second fee
        state = self._place.chain.state
        me = self._node.key.public
        changes = self._offers.changes
        wanted = drop_struck(state.books, me, select_offerable(state, self._offers.list_offered()))
        offered = state.get_offer(me)
        quotes = self._planner.list_quotes()
        offer = make_offer(state, wanted, quotes, self._offers.resources, self._offers.buyers)
        is_current = offered == (wanted or None) and are_offer_details_current(state, me, offer)
        if is_current or state.is_banned(me):
            return
        if any(isinstance(pending.body, Offer) for pending in self._place.account.get_pending()):
            return  # while the committee is off, offers would pile up, each with its fee
        if self._expects_programs() and offered is not None and set(wanted) < set(offered):
            return
        if state.get_standing_bond(me) < state.parameters.bond_min:
            return  # the offer would be rejected, and still cost a fee
        if state.stake.get(me, "free") < max(1, state.parameters.operation_fee):
            return  # without the fee it would block all later operations
        if self._place.account.try_submit(offer) is not None:
            self._offered_at = trio.current_time()
            self._submitted_changes = changes

    def _start_work(self, nursery: trio.Nursery) -> list[tuple[bytes, int]]:
        """Start the runs that the duties ask for; returns the task and round of each new run."""
        state = self._place.chain.state
        me = self._node.key.public
        for task_id, cause in list(self._outcome_duties.items()):
            open_task = state.books.tasks.get(task_id)
            has_failed = isinstance(self._outcomes[task_id], RunFailure)
            if open_task is None or (has_failed and open_task.round != cause.round):
                del self._outcomes[task_id], self._outcome_duties[task_id]
        self._recover_committed(nursery)
        if self._has_given_up:
            for duty in list_work(state, me, self._outcomes):
                if duty.kind == "work":
                    self._record_outcome(duty, STOPPED)
        duties = [
            duty
            for duty in list_work(state, me, self._outcomes)
            if duty.kind == "work" and not self._planner.find_refusal(state, duty)
        ]
        self._runs.cancel_unneeded(duties)
        return [
            (duty.task, duty.round)
            for duty in duties
            if self._runs.start(nursery, duty, self._run_capability, self._record_outcome)
        ]

    def _recover_committed(self, nursery: trio.Nursery) -> None:
        """Recover the results that the agent committed to but lost in a restart.

        Each result is tried once in each phase of its task. Recovery begins while the checkers
        still run, because the time to reveal a result is short.
        """
        lost = []
        for duty in list_sealed_work(self._place.chain.state, self._node.key.public):
            if (cause := self._outcome_duties.get(duty.task)) is not None:
                is_tried = (cause.commitment, cause.phase) == (duty.commitment, duty.phase)
                if is_tried or self._planner.has_sealed(duty, self._outcomes[duty.task]):
                    continue
                # A restarted node may have rerun the task before it learnt of its own commitment.
                del self._outcomes[duty.task], self._outcome_duties[duty.task]
            lost.append(duty)
        self._recovery_runs.cancel_unneeded(lost)
        for duty in lost:
            self._recovery_runs.start(nursery, duty, self._run_capability, self._record_outcome)

    def _record_outcome(self, duty: Duty, outcome: Outcome) -> None:
        self._outcomes[duty.task], self._outcome_duties[duty.task] = outcome, duty

    def _note_run_ended(self) -> None:
        self._run_ended.set()
        self._news.set()

    async def _await_quick_runs(self, runs: list[tuple[bytes, int]]) -> None:
        """Wait briefly while these runs end in quick succession, to report them in one operation.

        Ordering an operation costs the members more than a short run.
        """
        deadline = trio.current_time() + QUICK_RUNS_SECONDS
        while any(run in self._runs for run in runs):
            self._run_ended = trio.Event()
            with trio.move_on_at(min(deadline, trio.current_time() + NEXT_RUN_SECONDS)):
                await self._run_ended.wait()
                continue
            return

    async def _run_capability(self, duty: Duty) -> tuple[Outcome, bool]:
        """Run the duty's task once. Returns the outcome, and whether a failure is transient."""
        node = self._node
        if duty.commitment is not None:  # after a restart, search first: a rerun may take too long
            blobs = node.blobs.store.store.list_newest(BLOBS_SEARCHED_MAX)
            if recovered := await find_committed_result(
                node.blobs.store, self._planner, duty, blobs
            ):
                return recovered, False
        while self._is_awaited(duty.capability):
            await trio.sleep(_AWAIT_POLL_SECONDS)
        holders = [key for key in self._place.committee.members if key != node.key.public]
        try:
            blob = await node.blobs.fetch(duty.input, duty.input_bytes, holders)
            key, data = node.seals.open_given(duty.key, blob)
            began_s = trio.current_time()
            with self._outputs.expect():
                result = await self._run_input(duty, data, key, blob)
            if isinstance(result, FailedRun):
                if result.rejection is not None and duty.rules.paid_rejections:
                    await self._outputs.keep(encode_rejection(result.rejection))
                return _report_failure(duty, result)
            wall_ms = round(1_000 * (trio.current_time() - began_s))
            event = about("capability_ended", task=duty.task, round=duty.round, wall_ms=wall_ms)
            logger.info("", extra=event)
            output, outcome = result
            if len(output) > BLOB_BYTES_MAX:  # encryption adds some bytes
                return RunFailure("output"), False
            await self._outputs.keep(output)
        except InvalidSeal as error:
            return refuse_unreadable(duty, error), False
        except (BlobUnavailable, StoreFull) as error:
            logger.warning(
                "this node cannot run task %s: %s",
                duty.task.hex()[:8],
                error,
                extra=about("work_failed_here", task=duty.task),
            )
            return RunFailure("blob"), True
        return outcome, False

    async def _run_input(
        self, duty: Duty, data: bytes, key: bytes | None, blob: bytes
    ) -> tuple[bytes, HeldOutput] | FailedRun:
        """Run the input `data`; returns the result's bytes and digest.

        If `data` was decrypted from `blob` with `key`, the result is encrypted, too.
        """
        executor = self._node.executor
        context = make_context(self._place, duty)
        if duty.items > 1:
            return await run_pack(executor, duty, data, context)
        outcome = await executor.execute(duty.capability, data, duty.task, duty.lease_ms, context)
        if isinstance(outcome, FailedRun):
            return outcome
        output = outcome.output if key is None else seal_result(key, blob, outcome.output)
        return output, HeldOutput(
            hashlib.sha256(output).digest(), len(output), None, outcome.run_us
        )

    def _submit_planned(self, *, only_reveals: bool = False) -> None:
        place = self._place
        account = place.account
        pool = place.seat.core.pool
        books = place.chain.state.books
        me = self._node.key.public
        self._silent_auctions.look(books)
        if not (books.list_todo(me) or books.list_overdue()):
            return
        pooled_operations = ((request.signer, request.operation) for request in pool.requests())
        unavailable = self._offers.list_away()
        invitations = books.list_invitations(me)
        capabilities = {task.capability for task in invitations}
        loads = {id_: self._node.executor.get_load(id_) for id_ in capabilities}
        bids, undecided = self._own_bids.decided, self._own_bids.undecided | self._postponed
        findings = replace(self._finder.get_findings(), bids=bids, undecided=undecided)
        if self._has_given_up:
            unjudged = list_judging(place.chain.state, me, findings)
            failed = {(duty.task, duty.round): STOPPED for duty in unjudged}
            findings = replace(findings, scores={**failed, **findings.scores})
            unsent = {task.id for task in books.list_waiting(me) if task.delivers_files}
            findings = replace(findings, undelivered=frozenset(unsent - findings.receipts.keys()))
        for planned in self._planner.plan_operations(
            place.chain.state,
            self._outcomes,
            account.get_pending(),
            pooled_operations,
            replace(findings, away=unavailable, loads=loads, samples=self._checker.samples),
        ):
            if only_reveals and not isinstance(planned, REVEALS):
                continue
            body = (
                self._silent_auctions.drop_early(planned)
                if isinstance(planned, Inventory)
                else planned
            )
            if body is None:
                continue
            if account.try_submit(body) is None:
                return
            self._finder.mark_submitted(body)


def _report_failure(duty: Duty, failed: FailedRun) -> tuple[Outcome, bool]:
    """Log a run without a result. Returns its outcome, and whether the failure is transient."""
    is_rejected = failed.rejection is not None
    reason = "rejected" if is_rejected else failed.reason.value
    logger.warning(
        "task %s: %s: %s",
        duty.task.hex()[:8],
        "the input was rejected" if is_rejected else reason,
        failed.detail,
        extra=about("capability_failed", task=duty.task, reason=reason),
    )
    if failed.rejection is not None:
        return InputRejection(failed.rejection), False
    return RunFailure(failed.reason.value), failed.is_passing


def compute_agent_secret(key: PrivateKey) -> bytes:
    """The secret that an agent's salts are derived from, so that a restart finds them again."""
    return hashlib.sha256(b"econode/agent-secret" + key.seed).digest()
