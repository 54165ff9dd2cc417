"""This node's account in a committee: signs operations, sends them, and tracks the outcome.

An operation is a signed request, numbered by the account's nonce. The committee's members order
operations into batches, which one of them, the primary, proposes. `Account` resends each operation
until an executed batch holds it. The driver is the task that runs consensus and sends its messages;
a `Seat` is this node's consensus state in the committee.
"""

import math
from collections.abc import Callable, Iterable

import trio

from crdt.facts import Fact, Rejected
from identity.errors import EconodeError
from node.machine.beat import await_beat
from node.pbft.driver import Driver
from node.pbft.journal import Journal
from node.pbft.waiters import await_committee
from node.schemas.refusals import Rejection
from protocols.ledger.operations.operation import (
    AnyBody,
    CommitBids,
    CommitWork,
    Operation,
    RevealBids,
    RevealWork,
)
from protocols.ledger.operations.samples import OpenSamples
from protocols.ledger.requests import parse_request
from protocols.pbft.pool import VerifiedOperation
from protocols.pbft.submitter import RESEND_MS, Submitter, pack_submits
from protocols.router import Seat
from protocols.step import BatchToStore, Certified, Send, Step, Transferred

BROADCAST_DELAY_SECONDS = 0.15
"""How long a member sends the operations with its bids and results only to the primary.

Usually the other members receive these operations within that time, as part of the primary's
proposal. If not, they are sent a copy, so that they can notice that the primary omits them.
"""
_BIDS_AND_RESULTS = frozenset({CommitBids, RevealBids, CommitWork, RevealWork, OpenSamples})


class SubmittedOperation:
    """A submitted operation and its outcome.

    Once the operation is executed, `position` is its batch's position in the log, `facts` are that
    batch's ledger events, and `rejected` is the rejection, if there was one.
    """

    def __init__(self, request: VerifiedOperation, has_ended: trio.Event | None = None) -> None:
        self.request = request
        self.submitted_at = trio.current_time()
        self.position = 0
        self.facts: tuple[Fact, ...] = ()
        self._done = trio.Event() if has_ended is None else has_ended
        self._error = ""
        self.rejected: Rejected | None = None

    async def wait(self) -> None:
        """Wait until the operation is executed. Raises Rejection if the committee rejected it, in
        which case only its fee was charged.

        Cancelling does not take the operation back.
        """
        if not self._done.is_set():
            with await_committee():
                await self._done.wait()
        if self._error:
            raise EconodeError(self._error)
        if self.rejected is not None:
            raise Rejection(self.rejected)

    def settle(self, position: int, facts: tuple[Fact, ...], rejected: Rejected | None) -> None:
        """Record that the operation was executed in the batch at `position`."""
        self.position = position
        self.facts = facts
        self.rejected = rejected
        self._done.set()

    def lose(self, reason: str) -> None:
        """End the wait with the error `reason`: this node will not learn the outcome."""
        self._error = reason
        self._done.set()


class Account:
    """Submits the operations of one key to one committee, and listens for their execution.

    `observe` is called for each executed operation, with the trio time of its submission. `tell` is
    called with each request when it is first sent.
    """

    def __init__(
        self,
        driver: Driver,
        seat: Seat,
        submitter: Submitter,
        observe: Callable[[float], None] = lambda _: None,
        tell: Callable[[VerifiedOperation], None] = lambda _: None,
    ) -> None:
        self.tell = tell
        self.observe = observe
        self._driver = driver
        self._seat = seat
        self._submitter = submitter
        self._pending: dict[bytes, SubmittedOperation] = {}
        self._journal: Journal | None = None
        self._recalled: list[SubmittedOperation] = []
        """The pending operations that were sent before this node's restart."""
        self._unsent: list[VerifiedOperation] = []
        self._sent_to_primary: list[VerifiedOperation] = []
        """The requests that only the primary has been sent so far. They are sent to all members
        when the deadline of `_broadcast_timer` passes.
        """
        self._broadcast_timer = trio.CancelScope()
        self._was_last_quick = False
        """Whether the last operation was executed within BROADCAST_DELAY_SECONDS."""
        self._capacity_freed = trio.Event()
        self._submit_lock = trio.Lock()
        self._was_unfunded = False
        """Whether the last check found no credits for the fee. Operations are abandoned only after
        two such checks, since a payment may be on its way.
        """

    def __len__(self) -> int:
        """Operations that are signed and not executed yet."""
        return len(self._submitter)

    def set_next_nonce(self, next_nonce: int) -> None:
        """Use `next_nonce` for the next operation. This is for a committee state that was loaded
        only after this object was created.
        """
        self._submitter.on_executed(next_nonce)

    def open_journal(self, journal: Journal) -> None:
        """Take up the operations that were pending at the last stop, and store all further ones.

        Call this before signing anything. Nothing is sent before `run`.
        """
        self._journal = journal
        core = self._seat.core
        account = self._submitter.account
        next_nonce = core.application.get_next_nonce(account)
        for request in journal.read(core.committee, account, next_nonce):
            for adopted in self._submitter.adopt(request):
                self._pending[adopted.digest] = SubmittedOperation(adopted)
        self._recalled = list(self._pending.values())

    def get_pending(self) -> list[Operation]:
        """Operations that are signed and not executed yet."""
        return [ordered.request.operation for ordered in self._pending.values()]

    def get_oldest_pending_age_s(self) -> float:
        """How long the oldest operation has waited to be executed; 0 without one."""
        oldest = next(iter(self._pending.values()), None)
        if oldest is None:
            return 0.0
        return trio.current_time() - oldest.submitted_at

    async def submit(self, body: AnyBody) -> SubmittedOperation:
        """Sign and send an operation with this `body`, without waiting for its execution.

        If too many operations are pending, callers wait, and are served in order of arrival.
        """
        await trio.lowlevel.checkpoint()
        if not self._submit_lock.locked() and (ordered := self._submit_new(body)):
            return ordered  # Skipping the lock lets concurrent callers share one message.
        async with self._submit_lock:
            while (ordered := self._submit_new(body)) is None:
                await self.wait_room()
            return ordered

    async def wait_room(self) -> None:
        """Wait until the number of pending operations may have dropped."""
        if self._capacity_freed.is_set():
            self._capacity_freed = trio.Event()
        await self._capacity_freed.wait()

    def try_submit(self, body: AnyBody) -> SubmittedOperation | None:
        """Like `submit`, or None when too many operations are under way.

        This is for services that derive their operations from the state, and so derive them again
        after a restart. They get the equal operation from before, if it is still pending.
        """
        for ordered in self._recalled:
            if ordered.request.operation.body == body:
                return ordered
        return self._submit_new(body)

    def _submit_new(self, body: AnyBody) -> SubmittedOperation | None:
        ordered = self.prepare(body)
        if ordered is not None:
            self.release(ordered)
        return ordered

    def prepare(
        self, body: AnyBody, has_ended: trio.Event | None = None
    ) -> SubmittedOperation | None:
        """Sign an operation with this `body`, but do not send it until `release` is called.

        In between, a caller can store the operation, to find it again after a restart. Returns None
        if too many operations are pending. The event `has_ended` is set once the outcome is known.
        """
        # The state may be ahead of `on_executed`: the driver reports a batch after storing it.
        self._submitter.skip_to(self._seat.core.application.get_next_nonce(self._submitter.account))
        request = self._submitter.sign(body)
        if request is None:
            return None
        self._submitter.hold(request)
        ordered = self._pending[request.digest] = SubmittedOperation(request, has_ended)
        return ordered

    def release(self, ordered: SubmittedOperation) -> None:
        """Send an operation from `prepare`, and resend it until it is executed."""
        self._submitter.release(ordered.request)
        self.tell(ordered.request)
        self._queue_for_sending([ordered.request])

    def resume(self, statement: bytes) -> SubmittedOperation | None:
        """Send again a signed operation that `prepare` made before a restart.

        Call this before signing anything else. Returns None if the operation's nonce has been used
        meanwhile. Raises InvalidBytes.
        """
        request, _ = parse_request(statement, self._seat.core.committee)
        sent = self._submitter.adopt(request)
        for adopted in sent:
            self._pending[adopted.digest] = SubmittedOperation(adopted)
        self._queue_for_sending(sent)
        return self._pending.get(request.digest)

    def _queue_for_sending(self, requests: list[VerifiedOperation]) -> None:
        if not self._unsent and requests:
            self._driver.post(self._send_unsent)
        self._unsent += requests

    async def run(self) -> None:
        """Resend pending operations, until cancelled."""
        self._queue_for_sending([ordered.request for ordered in self._recalled])
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._broadcast_when_due)
            while True:
                await await_beat(RESEND_MS / 1000)
                self._give_up_unfunded()
                self._driver.post(self._resend)

    async def _broadcast_when_due(self) -> None:
        while True:
            self._broadcast_timer = trio.CancelScope(deadline=self._broadcast_timer.deadline)
            with self._broadcast_timer:
                await trio.sleep_forever()
            self._broadcast_timer = trio.CancelScope()
            self._was_last_quick = False
            self._driver.post(self._send_unsent)

    def _give_up_unfunded(self) -> None:
        """Abandon the pending operations if the account cannot pay their fee.

        Members do not order operations whose fee cannot be paid. The operations would hang until
        somebody pays the account, and be executed long after their callers gave up.
        """
        if not self._pending:
            return
        application = self._seat.core.application
        account = self._submitter.account
        next_operation = min(
            (pending.request.operation for pending in self._pending.values()), key=_get_nonce
        )
        is_unfunded = (
            not self._seat.catch_up.is_behind()
            and application.admit(account, next_operation) == "not_funded"
        )
        if not is_unfunded or not self._was_unfunded:
            self._was_unfunded = is_unfunded
            return
        if self._submitter.withdraw(application.get_next_nonce(account)):
            for ordered in self._pending.values():
                ordered.lose("the account has no credits for the fee: see `econode stake show`")
            self._pending.clear()
            self._prune_journal()
            self._unsent.clear()
            self._capacity_freed.set()

    def on_executed(self, executed: BatchToStore) -> None:
        own_digests = [digest for digest in executed.operation_digests if digest in self._pending]
        rejected = find_rejected(executed.facts) if own_digests else {}
        for digest in own_digests:
            ordered = self._pending[digest]
            if self._is_nonce_used(ordered.request):
                del self._pending[digest]
                ordered.settle(executed.position, executed.facts, rejected.get(digest))
                self.observe(ordered.submitted_at)
                self._was_last_quick = (
                    trio.current_time() - ordered.submitted_at < BROADCAST_DELAY_SECONDS
                )
        if own_digests and not any(
            request.digest in self._pending for request in self._sent_to_primary
        ):
            self._sent_to_primary.clear()
            self._broadcast_timer.deadline = math.inf
        if executed.position == self._seat.core.executed:
            self._abandon_superseded(
                "it was not carried out, so try again: another operation of this account took the "
                "same nonce, as can happen after a power cut or a restore"
            )
        self._prune_journal()
        self._capacity_freed.set()

    def on_transferred(self, transferred: Transferred) -> None:
        self._abandon_superseded(
            "it may have been executed while this node was behind: `econode ledger log` of another "
            "node shows it"
        )
        self._prune_journal()
        self._capacity_freed.set()

    def _prune_journal(self) -> None:
        if self._journal is not None:
            self._recalled = [old for old in self._recalled if old.request.digest in self._pending]
            self._journal.prune(self._pending)

    def _abandon_superseded(self, reason: str) -> None:
        """Give up each pending operation whose nonce another operation has used.

        Call this only after `on_executed` has seen the newest executed batch. Several batches may
        be executed at once, and one that it has not seen yet may hold the pending operation.
        """
        next_nonce = self._seat.core.application.get_next_nonce(self._submitter.account)
        self._submitter.on_executed(next_nonce)
        for ordered in [
            pending for pending in self._pending.values() if self._is_nonce_used(pending.request)
        ]:
            del self._pending[ordered.request.digest]
            ordered.lose(reason)

    def on_certified(self, certified: Certified) -> None:
        """Nothing to do: an account needs no certificates."""

    def _is_nonce_used(self, request: VerifiedOperation) -> bool:
        application = self._seat.core.application
        return application.get_next_nonce(request.signer) > request.operation.nonce

    def _send_unsent(self, now_ms: int) -> Step:
        """Send all requests submitted since the driver's last round, in one message."""
        requests = self._unsent
        self._unsent = []
        core = self._seat.core
        if not self._is_for_primary(requests, now_ms):
            earlier = [
                request for request in self._sent_to_primary if request.digest in self._pending
            ]
            self._sent_to_primary = []
            self._broadcast_timer.deadline = math.inf
            return self._send([*earlier, *requests], now_ms)
        if not self._sent_to_primary:
            self._broadcast_timer.deadline = trio.current_time() + BROADCAST_DELAY_SECONDS
        self._sent_to_primary += requests
        return self._send(requests, now_ms, to=core.committee.get_primary(core.view))

    def _is_for_primary(self, requests: list[VerifiedOperation], now_ms: int) -> bool:
        """Whether these requests go to the primary alone at first."""
        core = self._seat.core
        is_primary_healthy = (
            self._was_last_quick and core.views.is_active and not core.suspicion.has_reason(now_ms)
        )
        kinds = {type(request.operation.body) for request in requests}
        return is_primary_healthy and core.is_member and bool(kinds) and kinds <= _BIDS_AND_RESULTS

    def _send(
        self,
        requests: list[VerifiedOperation],
        now_ms: int,
        *,
        to: bytes | None = None,
        is_repeat: bool = False,
    ) -> Step:
        core = self._seat.core
        if self._seat.is_halted:
            return Step()
        if self._journal is not None:
            self._journal.add(requests)
        step = self._seat.on_own_requests(requests, now_ms)
        if to != core.me:
            submits = pack_submits(core.committee.id, requests)
            step.sends += [Send(to, message, is_repeat) for message in submits]
        return step

    def _resend(self, now_ms: int) -> Step:
        requests = self._submitter.get_overdue(now_ms)
        if not requests:
            return Step()
        is_repeat = not self._unsent
        self._unsent.clear()  # the overdue requests include the unsent ones
        return self._send(requests, now_ms, is_repeat=is_repeat)


def find_rejected(facts: Iterable[Fact]) -> dict[bytes, Rejected]:
    """The `Rejected` facts of a batch, by the digest of the rejected operation."""
    return {fact.operation: fact for fact in facts if type(fact) is Rejected}


def _get_nonce(operation: Operation) -> int:
    return operation.nonce
