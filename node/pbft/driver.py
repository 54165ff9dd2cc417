"""The driver: feeds inputs to the consensus state machines, and performs their I/O.

Each committee has a seat: this node's PBFT core and catch-up logic, without I/O. A seat turns an
input (a peer's frame, an own operation, a timer) into a `Step` of effects. The driver performs them
in order: sync votes, send messages, write the ledger.

All waiting inputs are handled together, as one chunk, so under load many votes share one sync and
one frame. While the driver's task is idle, the task that read the frames handles them itself, and
leaves to the driver's task only the steps that have to wait for the disk.

A view is the term of one primary, the member that proposes batches. To "serve" is to send stored
batches or snapshots to a peer that follows the log or catches up. A violation is a penalty against
a peer that breaks the protocol.
"""

import logging
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Protocol, cast, get_args

import trio

from identity.errors import BrokenCbor, InvalidBytes
from identity.keys import compute_peer_id
from node.ledger.ledger import ExecutedBatch, Ledger
from node.ledger.states import StoredState, build_ends
from node.logger.lines import about
from node.machine.clock import read_clock_ms as read_clock_ms
from node.machine.clock import read_timer_ms
from node.network.links.bans import FAULT, VIOLATION
from node.network.links.transport import Inbound, Transport
from node.network.links.turns import PeerTurns
from node.pbft.confirmer import Confirmer, choose_quiet_s, is_due
from node.pbft.idle_polls import IdlePolls
from node.pbft.serving import Serving
from node.pbft.vote_log import VoteLog
from protocols.ledger.briefs.messages import WantBriefs
from protocols.messages import Batches, CommitteeMessage, GiveState, OfferState, Status
from protocols.pbft.submitter import join_submits
from protocols.router import AnyHop, Router, Seat, decode_frame, encode_frame, pack_votes
from protocols.step import (
    BatchToStore,
    Certified,
    EndsProven,
    Equivocation,
    History,
    Persist,
    Send,
    Serve,
    ServeBatches,
    Step,
    Transferred,
)

logger = logging.getLogger("econode.driver")

CHUNK_INPUTS_MAX = 256
SERVE_WAITING_MAX = 64
RECENT_BATCHES = 32
"""A peer that asks for a batch this recent is following the log; others are catching up."""
LOCAL_INPUTS_MAX = 10_000
READ_SECONDS = 0.0005
"""The estimated time to read one batch from the ledger."""
SLOW_READ_FACTOR = 4
"""Serving a peer is charged to that peer by the time that it takes. A slow read (slow machine, busy
node) is charged at most this many times the estimate.
"""
VIOLATION_BYTES = 32 * 1024
"""A malformed frame counts as one violation, plus one for every VIOLATION_BYTES of its size.

One frame of the largest size must suffice for a ban. Peers are read in turns and at a limited pace,
so each further frame would let a whole crowd stay for several seconds.
"""
RESIGN_S_MAX = 1.0
RESIGN_POLL_S = 0.01
VOTE_ROWS = frozenset({"accepted", "prepared"})
COMMITTEE_KINDS = frozenset(get_args(CommitteeMessage))
FROM_STRANGERS = (Status, Batches, OfferState, GiveState, WantBriefs)
"""The messages accepted from peers without an account, while `Transport.admit_strangers` is on.

They contain only the peer's progress, or history that carries its own proof.
"""
TOLD = {BatchToStore: "on_executed", Certified: "on_certified", Transferred: "on_transferred"}
"""The name of the `Listener` method that receives each type of event."""

Input = Callable[[int], Step]
"""A call into the cores: takes the local time in milliseconds, and returns a step."""

ViewWatcher = Callable[[int, bool], None]
"""A callback that gets a view's number, and whether that view has begun."""

Tap = Callable[[bytes, CommitteeMessage], bool]
"""A callback that gets a peer's consensus message before the seat does, and must not block. If it
returns True, the seat does not get the message.
"""


class Listener(Protocol):
    """Receives a committee's events. It is called in the middle of a step, and must not block."""

    def on_executed(self, executed: BatchToStore) -> None: ...

    def on_certified(self, certified: Certified) -> None: ...

    def on_transferred(self, transferred: Transferred) -> None:
        """The state was replaced by a snapshot; the batches before it were skipped."""


class OtherMessages(Protocol):
    """Handles the peer messages that are not about a committee's consensus."""

    def handle(self, peer: bytes, message: AnyHop) -> None:
        """Handle a message without blocking. Raises InvalidBytes if no honest peer sends it."""

    def note_link(self, peer: bytes, is_up: bool) -> None:
        """The connection to `peer` came up or went down. Must not block."""


class Driver:
    """Runs the node's seats (consensus state machines), one for each committee.

    Other code must not change a seat directly, but queues an input with `post` or `force_post`.
    """

    def __init__(
        self, router: Router, vote_log: VoteLog, ledger: Ledger, transport: Transport
    ) -> None:
        self.router = router
        self._vote_log = vote_log
        self._ledger = ledger
        self._transport = transport
        self._listeners: dict[bytes, list[Listener]] = {}
        self._accusers: dict[bytes, list[Callable[[Equivocation], None]]] = {}
        self._view_watchers: dict[bytes, list[ViewWatcher]] = {}
        self._other_handler: OtherMessages | None = None
        self.idle_polls = IdlePolls(transport)
        self._taps: dict[type, list[Tap]] = {Status: [self.idle_polls.on_status]}
        transport.on_link = self._on_link
        transport.on_refused = lambda peer: self.force_post(partial(self.router.on_refused, peer))
        self._local_inputs: deque[Input] = deque()
        self._alarm = trio.CancelScope()
        self._alarm_ms: int | None = None
        self._wake_ms: int | None = 0
        self._is_idle = False
        self._unfinished: Step | Exception | None = None
        """The step that `_handle_frames_inline` could not finish, or the error that it met."""
        self._confirmer = Confirmer(ledger, self._on_durable)
        self._serving = Serving(ledger)
        self._to_serve: set[Serve] = set()
        """Pending catch-up requests, so that a repeated request gets only one response."""
        self._catch_up_queue, self._follower_queue = (
            PeerTurns[Serve](transport.is_member, SERVE_WAITING_MAX, 0, sharing=transport.sharing)
            for _ in range(2)
        )
        """Peers that catch up and peers that follow are served from separate queues. A long answer
        pauses its queue for up to two seconds, and a follower that waits so long misses its
        deadlines.
        """

    def add_listener(self, committee: bytes, listener: Listener) -> None:
        """Tell `listener` of one committee's batches and certificates."""
        self._listeners.setdefault(committee, []).append(listener)

    def remove_listener(self, committee: bytes, listener: Listener) -> None:
        self._listeners[committee].remove(listener)

    def add_accuser(self, committee: bytes, accuser: Callable[[Equivocation], None]) -> None:
        """Call `accuser` with each pair of contradicting votes of a committee; it must not
        block."""
        self._accusers.setdefault(committee, []).append(accuser)

    async def join(self, seat: Seat, start: StoredState | None) -> None:
        """Add a seat, and restore its state from the vote log.

        `start` is the snapshot from which the ledger was replayed, if any; its checkpoint is
        restored, too.
        """
        committee = seat.core.committee.id
        rows = await self._vote_log.read_rows(committee)
        if start is not None:
            row_key = (committee, "stable", 0, start.position)
            rows.append(Persist(*row_key, start.certificate, start.read_epoch()))

        if any(row.kind == "restored" for row in rows):
            seat.core.memory.mark_restored()  # services may start before the driver does

        def restore(now_ms: int) -> Step:
            self.router.add(seat)
            seat.set_clock_offset(read_clock_ms() - now_ms)
            return seat.restore(rows, now_ms)

        self.force_post(restore)

    def add_view_watcher(self, committee: bytes, watcher: ViewWatcher) -> None:
        """Call `watcher` whenever this member leaves a view of the committee, or a new view begins.

        The call comes after the change is on disk. `watcher` must not block.
        """
        self._view_watchers.setdefault(committee, []).append(watcher)

    def add_tap(self, kind: type[CommitteeMessage], tap: Tap) -> None:
        """Show `tap` every message of this class that a peer sends, for any committee."""
        self._taps.setdefault(kind, []).append(tap)

    def set_other(self, other: OtherMessages) -> None:
        self._other_handler = other

    def post(self, item: Input) -> bool:
        """Queue `item` to run between two other inputs. Returns False if the queue is full."""
        if len(self._local_inputs) >= LOCAL_INPUTS_MAX:
            return False
        self.force_post(item)
        return True

    async def run(self) -> None:
        """Handle inputs until cancelled.

        Raises VoteLogError, LedgerError or Diverged if this member must stop. Even then, no vote
        has been sent without being on disk.
        """
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._serve, self._catch_up_queue)
            nursery.start_soon(self._serve, self._follower_queue)
            nursery.start_soon(self._confirmer.run)
            nursery.start_soon(self._run_timer)
            self._transport.on_frames = self._handle_frames_inline
            while True:
                await self._wait()
                unfinished = self._unfinished
                self._unfinished = None
                if isinstance(unfinished, Exception):
                    raise unfinished
                step = self._handle_chunk() if unfinished is None else unfinished
                if not self._try_perform_now(step):
                    await self._perform(step)

    async def resign(self) -> None:
        """Before the node stops: hand over the role of primary, waiting at most RESIGN_S_MAX.

        Otherwise the other members would wait for this node until its connections break.
        """
        has_resigned = trio.Event()

        def resign(now_ms: int) -> Step:
            has_resigned.set()
            return self.router.resign(now_ms)

        self.force_post(resign)
        seats = self.router.seats.values()
        with trio.move_on_after(RESIGN_S_MAX):
            await has_resigned.wait()
            while any(seat.core.suspicion.is_handing_over() for seat in seats):
                await trio.sleep(RESIGN_POLL_S)

    # --- inputs -------------------------------------------------------------------------------

    async def _wait(self) -> None:
        """Wait until there may be an input to handle."""
        if self._local_inputs:
            await trio.lowlevel.checkpoint()
            return
        self._set_alarm()
        self._is_idle = True
        try:
            await self._transport.inbound.wait()
        finally:
            self._is_idle = False

    def _handle_frames_inline(self) -> None:
        """Handle new frames in the task that read them, which is cheaper than waking the driver."""
        inbound = self._transport.inbound
        if not self._is_idle:
            return
        try:
            step = self._handle_chunk()
            self._unfinished = None if self._try_perform_now(step) else step
        except Exception as error:  # it must end the driver, not the connection that was read
            self._unfinished = error
        self._is_idle = self._unfinished is None
        if self._unfinished is not None or len(inbound):
            inbound.wake()
        self._set_alarm()

    def _set_alarm(self) -> None:
        if self._wake_ms is not None and self._wake_ms != self._alarm_ms:
            self._alarm_ms = self._wake_ms
            self._alarm.deadline = trio.current_time() + (self._wake_ms - read_timer_ms()) / 1000

    async def _run_timer(self) -> None:
        """Wake the driver whenever a seat's timer is due.

        A separate task does this, because setting a timeout on each of the driver's waits would
        cost more than handling a vote.
        """
        while True:
            with self._alarm:
                await trio.sleep_forever()
            self._alarm = trio.CancelScope()
            self._alarm_ms = None
            self._transport.inbound.wake()

    def _handle_chunk(self) -> Step:
        now_ms = read_timer_ms()
        offset_ms = read_clock_ms() - now_ms
        for seat in self.router.seats.values():
            seat.set_clock_offset(offset_ms)
        step = Step()
        inbound = self._transport.inbound
        for _ in range(min(len(inbound), CHUNK_INPUTS_MAX)):
            try:
                self._handle_frame(inbound.receive_nowait(), now_ms, step)
            except trio.WouldBlock:
                break
        for _ in range(min(len(self._local_inputs), CHUNK_INPUTS_MAX)):
            step.extend(self._local_inputs.popleft()(now_ms))
        if self._wake_ms is not None and now_ms >= self._wake_ms:
            self._wake_ms = None
            step.extend(self.router.on_timer(now_ms))
        return step

    def _handle_frame(self, inbound: Inbound, now_ms: int, step: Step) -> None:
        began = time.perf_counter()
        peer = inbound.peer
        try:
            message = self._decode(inbound)
            if self._transport.is_stranger(peer) and not isinstance(message, FROM_STRANGERS):
                pass
            elif type(message) in COMMITTEE_KINDS:
                consensus_message = cast(CommitteeMessage, message)
                taps = self._taps.get(type(consensus_message), ())
                is_consumed = any(tap(peer, consensus_message) for tap in taps)
                if not is_consumed:
                    step.extend(self.router.handle(peer, consensus_message, now_ms))
            elif message is not None and self._other_handler is not None:
                self._other_handler.handle(peer, message)
        except InvalidBytes as error:
            self._transport.faults.note(peer, str(error))
        self._transport.inbound.charge(peer, time.perf_counter() - began)

    def _decode(self, inbound: Inbound) -> AnyHop | None:
        """Decode a frame. Broken CBOR counts as a violation and gives None. Raises InvalidBytes."""
        try:
            return decode_frame(inbound.frame)
        except BrokenCbor as error:
            points = VIOLATION * (1 + len(inbound.frame) // VIOLATION_BYTES)
            self._transport.faults.note(inbound.peer, str(error), points)
            return None

    # --- effects ------------------------------------------------------------------------------

    def _try_perform_now(self, step: Step) -> bool:
        """Perform the step's effects and return True, if none of them has to wait.

        Otherwise do nothing and return False.
        """
        if step.states or len(step.executed) > 1:
            return False
        batch = to_batch(step.executed[0]) if step.executed else None
        if batch is not None and not self._ledger.has_room(batch.count_bytes()):
            return False
        if step.persist:
            if not (
                self._vote_log.is_quick() and all(row.kind in VOTE_ROWS for row in step.persist)
            ):
                return False
            self._vote_log.append_now(step.persist)
        self._send_all(step)
        if batch is not None:
            self._ledger.append(batch)
            self._on_stored(step.executed[0])
        self._perform_remaining_effects(step)
        return True

    async def _perform(self, step: Step) -> None:
        if step.persist:
            await self._persist(step.persist)
        self._send_all(step)
        for event in step.get_history():
            await self._store_event(event)
        self._perform_remaining_effects(step)

    def _send_all(self, step: Step) -> None:
        if step.sends or step.votes:
            with self._transport.at_once():
                for send in (*join_submits(step.sends), *pack_votes(step)):
                    self.send(send)

    def _perform_remaining_effects(self, step: Step) -> None:
        for certified in step.certified:
            data = certified.certificate.encode()
            self._ledger.put_certificate(certified.committee, certified.position, data)
            self.notify_listeners(certified)
        for serve in step.serve:
            if serve in self._to_serve or self._choose_queue(serve).put(serve.to, serve):
                self._to_serve.add(serve)
            else:
                logger.debug(
                    "%s asks for more than its turn",
                    compute_peer_id(serve.to),
                    extra=about("serving_busy"),
                )
        for fault in step.faults:
            points = fault.violations * VIOLATION if fault.violations else FAULT
            self._transport.faults.note(fault.peer, fault.reason, points)
        for evidence in step.evidence:
            for accuser in self._accusers.get(evidence.first.committee, ()):
                accuser(evidence)
        if step.wake_ms is not None and (self._wake_ms is None or step.wake_ms < self._wake_ms):
            self._wake_ms = step.wake_ms

    async def _store_event(self, event: History) -> None:
        """Write an event to the ledger, and notify the listeners."""
        match event:
            case BatchToStore():
                await self._ledger.append_wait(to_batch(event))
                self._on_stored(event)
            case Transferred():
                logger.warning(
                    "this node had fallen behind: it skips ahead to a snapshot that the members"
                    " signed at log position %d",
                    event.position,
                    extra=about("state_transferred", position=event.position),
                )
                await self._ledger.begin(event)
                self._on_stored(event)
            case EndsProven():
                await self._ledger.change([build_ends(event.committee, event.ends)])
            case _:
                await self._ledger.keep_state(event)

    def _on_stored(self, event: BatchToStore | Transferred) -> None:
        core = self.router.seats[event.committee].core
        due = isinstance(event, Transferred) or is_due(event, core)
        quiet_s = choose_quiet_s(event)
        self._confirmer.note(event.committee, event.position, is_due=due, quiet_s=quiet_s)
        self.notify_listeners(event)

    def notify_listeners(self, event: BatchToStore | Certified | Transferred) -> None:
        """Notify the committee's listeners.

        Votes and ledger are already written, so a failing listener affects only its own work.
        """
        method = TOLD[type(event)]
        for listener in self._listeners.get(event.committee, ()):
            try:
                getattr(listener, method)(event)
            except Exception as error:  # the same event may make it fail on every node
                name = type(listener).__name__
                self._ledger.troubles.note(name, event.committee, event.position, error)

    async def _persist(self, rows: list[Persist]) -> None:
        """Sync rows to the vote log, and report view changes.

        A stable checkpoint or a new epoch deletes old votes, so the ledger is flushed first.
        """
        if any(row.kind in ("stable", "epoch") for row in rows):
            await self._ledger.flush()
        await self._vote_log.append(rows)
        for committee in {row.committee for row in rows if row.kind == "view"}:
            core = self.router.seats[committee].core
            phase = "begins" if core.views.is_active else "was asked for"
            logger.info(
                "committee %s: view %d %s",
                committee.hex()[:8],
                core.view,
                phase,
                extra=about("view_changed", view=core.view, began=core.views.is_active),
            )
            for watcher in self._view_watchers.get(committee, ()):
                watcher(core.view, core.views.is_active)

    def send(self, send: Send) -> None:
        """Queue a peer message for sending. A full queue drops it, and the cores resend."""
        frame = encode_frame(send.message)
        committee = getattr(send.message, "committee", None)
        transmit = self._transport.repeat if send.is_repeat else self._transport.send
        if send.to is not None:
            transmit(send.to, frame)
        elif committee in self.router.seats:
            core = self.router.seats[committee].core
            if (
                isinstance(send.message, Status)
                and not core.is_member
                and self.idle_polls.is_needless(core.committee, send.message)
            ):
                return
            for member in core.committee.members:
                if member != core.me:
                    transmit(member, frame)

    def _on_durable(self, committee: bytes, position: int) -> None:
        self.force_post(partial(self.router.seats[committee].on_durable, position))

    def _on_link(self, peer: bytes, is_up: bool) -> None:
        """Tell the seats and other services that a connection came up or went down.

        The delay between reconnections (`compute_retry`) bounds how often this happens.
        """
        self.force_post(lambda now_ms: self.router.on_link(peer, is_up, now_ms))
        self.idle_polls.note_link(peer)
        if self._other_handler is not None:
            self._other_handler.note_link(peer, is_up)

    def force_post(self, item: Input) -> None:
        """Like `post`, but ignores the queue's limit.

        For inputs that must not be dropped and are few by nature: one for each sync and seat, and
        one for each change of a connection.
        """
        self._local_inputs.append(item)
        self._transport.inbound.wake()

    def _choose_queue(self, serve: Serve) -> PeerTurns[Serve]:
        seat = self.router.seats.get(serve.committee)
        if seat is None or not isinstance(serve, ServeBatches):
            return self._catch_up_queue
        is_recent = seat.core.executed - serve.start < RECENT_BATCHES
        return self._follower_queue if is_recent else self._catch_up_queue

    async def _serve(self, queue: PeerTurns[Serve]) -> None:
        """Answer peers that follow or catch up, from the ledger."""
        async for serve in queue:
            await self._ledger.flush()
            read_began = time.perf_counter()
            answers = await self._serving.answer(serve)
            self._to_serve.discard(serve)
            send_began = time.perf_counter()
            for answer in answers:
                self.send(Send(serve.to, answer))
            send_s = time.perf_counter() - send_began
            batches = sum(len(answer.batches) for answer in answers if isinstance(answer, Batches))
            estimate_s = (1 + batches) * READ_SECONDS
            read_s = min(max(estimate_s, send_began - read_began), SLOW_READ_FACTOR * estimate_s)
            queue.charge(serve.to, read_s + send_s)


def to_batch(executed: BatchToStore) -> ExecutedBatch:
    """Convert an executed batch to the ledger's record of it."""
    return ExecutedBatch(
        committee=executed.committee,
        position=executed.position,
        digest=executed.digest,
        time_ms=executed.time_ms,
        operations=executed.operations,
        proof=executed.proof,
        entry=executed.entry,
        facts=executed.facts,
    )
