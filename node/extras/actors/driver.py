"""Connects the protocol that replicates actors (stateful programs) to this node's network, disk and
worker processes.

The driver feeds inputs to the protocol's state machine, `ActorHost`, and carries out the steps that
`ActorHost` returns. Actors are replicated in groups, and the nodes that store a group are its
hosts. The one host that runs the group's code is its holder. It needs a fence (fencing token), a
number that outranks those of earlier holders. Vows are messages that promise that something is
stored, so they are sent only after a disk sync.

Inputs that arrive during a sync are handled together after it, and share the next sync. A disk
failure restarts the hosting, as after a crash; the rest of the node goes on.
"""

import logging
import random
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import closing
from functools import partial
from pathlib import Path

import msgspec
import trio

from crdt.facts import CellEnded, CellWritten
from identity import cbor
from identity.errors import EconodeError
from node.agents.work.limits import METHOD_SECONDS, read_method_limits
from node.extras.actors.registry import FENCE_CELL, PREFIX, ActorRegistry
from node.extras.actors.runner import ActorJob, ActorRunner, Replied
from node.extras.actors.spares import LAG_S, Sends, Spares
from node.extras.actors.store import ActorStore
from node.logger.lines import about
from node.machine.clock import read_timer_ms
from node.place import NodeContext
from node.text.causes import name_cause
from protocols.bounded import put_newest
from protocols.extras.actors.deployment import ActorAddress, Deployment, compute_id
from protocols.extras.actors.group import HostedGroup
from protocols.extras.actors.host import TIMER_MS, ActorHost
from protocols.extras.actors.messages import (
    VALUE_BYTES_MAX,
    AboutActors,
    ActorAnswer,
    ActorCall,
    AnyPart,
    GroupStored,
    pack,
)
from protocols.extras.actors.records import PROGRAM, ActorRun, Effect, Letter, MailboxMessage
from protocols.extras.actors.step import ActorSetting
from protocols.step import BatchToStore, Certified, Transferred

logger = logging.getLogger("econode.actors")

FRAMES_MAX = 64
"""The most network frames from one peer that are queued while a disk sync runs. Further frames are
dropped, and the peer sends them again.
"""
DIALLED_MAX = 64
PROGRAMS_MAX = 64
AGAIN_S = 1.0
AGAIN_S_MAX = 60.0
LEAVE_S_MAX = 1.0

Input = Callable[[ActorHost], None]


class Actors:
    """Stores and runs the actors (replicated stateful programs) that are deployed to this node.

    It learns of deployments from the founding committee's log. `on_peers` is called when
    `node.actor_peers` grows.
    """

    def __init__(self, node: NodeContext, scratch: Path, on_peers: Callable[[], None]) -> None:
        self._node = node
        self._scratch = scratch
        self._on_peers = on_peers
        self.registry = ActorRegistry(node)
        self.groups: dict[bytes, HostedGroup] = {}
        """The hosted groups by id. Read-only outside the driver."""
        self.messages = 0
        self._inputs: list[Input] = []
        self._frames: dict[bytes, int] = defaultdict(int)
        self._news = trio.Event()
        self._idle: Callable[[], None] | None = None
        """While the driver's task is idle, a function with which another task can process the
        queued inputs itself (see `_hurry`). None while the driver is busy.
        """
        self._vows: Sends = []
        """Outgoing messages that wait for a disk sync. No input is processed until they
        are sent.
        """
        self._failure: Exception | None = None
        self._timer_set = trio.Event()
        self._date_ms, self._dated_ms = 0, -TIMER_MS
        """The last estimate of the committee's agreed time, and the local timer's reading when that
        estimate was made.
        """
        self._spares = Spares()
        self._has_spared = trio.Event()
        self._owners: set[bytes] = set()
        self._programs: dict[bytes, bytes] = {}
        self._troubles: dict[str, str] = {}
        self._without_fence: list[HostedGroup] = []
        self._fence_wanted = trio.Event()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Host actors until cancelled, restarting after each failure."""
        node = self._node
        pause_s = AGAIN_S
        node.driver.add_listener(node.main_id, self)
        async with trio.open_nursery() as nursery:
            limits = read_method_limits(node.config)
            self._runner = ActorRunner(nursery, limits, self._scratch, self._ask_other, self._hurry)
            nursery.start_soon(self._draw_fences)
            nursery.start_soon(self._keep_time)
            nursery.start_soon(self._release_spares)
            task_status.started()
            while True:
                try:
                    with closing(ActorStore(node.home.actors_path)) as store:
                        await self._drive(store)
                except Exception as error:  # a bad disk or a peer's bad rows; keep the node up
                    reason = f"{node.home.actors_path}: {name_cause(error)}"
                    self._note("disk", f"actors do not work on this node: {reason}")
                self.groups = {}
                await trio.sleep(pause_s)
                pause_s = min(2 * pause_s, AGAIN_S_MAX)
                self._inputs.clear()

    def list_alarms(self) -> Iterable[str]:
        return self._troubles.values()

    def _note(self, kind: str, text: str) -> None:
        if self._troubles.get(kind) != text:
            self._troubles[kind] = text
            logger.warning("%s", text, extra=about("actors_in_trouble"))

    # --- inputs -------------------------------------------------------------------------------

    def _post(self, work: Input) -> None:
        self._inputs.append(work)
        self._news.set()

    def handle(self, peer: bytes, message: AboutActors) -> None:
        if self._frames[peer] < FRAMES_MAX:
            self._frames[peer] += 1
            self._inputs.append(partial(self._take, peer, message.parts))
        transport = self._node.transport
        if len(transport.inbound) or not transport.is_member(peer):
            self._news.set()  # defer: queued frames share a sync, and no peer pays for it
        else:
            self._hurry()

    def _take(self, peer: bytes, parts: Iterable[AnyPart], host: ActorHost) -> None:
        began = trio.current_time()
        for part in parts:
            host.handle(peer, part)
            group = host.groups.get(part.group)
            if isinstance(part, GroupStored) and group and peer in group.deployment.hosts:
                self._spares.note_stored(peer, part)
        self._node.transport.inbound.charge(peer, trio.current_time() - began)

    def on_executed(self, executed: BatchToStore) -> None:
        cells: list[CellWritten | CellEnded] = executed.find(CellWritten, CellEnded)
        names = (fact.name for fact in cells if fact.owner in self._owners)
        if any(name.startswith(PREFIX) and name != FENCE_CELL for name in names):
            self._post(self._follow)

    def on_transferred(self, transferred: Transferred) -> None:
        self._post(self._follow)

    def on_certified(self, certified: Certified) -> None:
        """Nothing to do: deployments change only with executed batches."""

    def _follow(self, host: ActorHost) -> None:
        self._owners = self.registry.list_owners()
        host.follow(self.registry.list_deployments(self._owners))
        fellows = {peer for group in host.groups.values() for peer in group.deployment.all_hosts}
        dialled = self._node.actor_peers.items()
        self._node.actor_peers = {peer: was for peer, was in dialled if not was or peer in fellows}

    async def ask(self, found: Deployment, call: ActorCall, seconds: float) -> ActorAnswer | None:
        """Call an actor and wait for the response.

        None after a timeout; the call may still take effect.
        """
        answers: list[ActorAnswer | None] = [None]
        has_answer = trio.Event()

        def answered(answer: ActorAnswer | None) -> None:
            answers.append(answer)
            has_answer.set()

        self._post(lambda host: host.calls.start(found, call, int(seconds * 1000), answered))
        with trio.move_on_after(seconds):
            await has_answer.wait()
        return answers[-1]

    def _ask_other(self, run: ActorRun, letter: Letter, replied: Replied) -> None:
        """Call another actor on behalf of a running method.

        The call's id is derived from the message that the method is handling. So if the method runs
        again for that message, the other actor recognises the repeated call and executes it once.
        """
        to = letter.to
        found = self.registry.find(to.owner, to.name)
        if found is None or found.state != "running":
            replied(False, b"no such actor runs")
            return
        if len(letter.arguments) > VALUE_BYTES_MAX:
            replied(False, b"the arguments are too large")
            return
        asked = (letter.number, to.key, letter.method, letter.arguments)
        id_ = compute_id(run.group, run.message.id, *asked)
        group = found.name_group(found.find_group(to.key))
        call = ActorCall(group, id_, 0, run.actor, to.key, "call", letter.method, letter.arguments)
        ms = int((self._node.config.limits.wall_s or METHOD_SECONDS) * 1000)
        answered = partial(_pass_on, replied)
        self._inputs.append(lambda host: host.calls.start(found, call, ms, answered))

    async def try_program(self, name: str, program: bytes) -> Effect:
        """Load a program in a worker process as a test; the reply lists its methods."""
        me = self._node.key.public
        id_ = compute_id(program)
        effects = list[Effect]()
        run = ActorRun(
            b"", 0, ActorAddress(me, name, ""), id_, b"", b"", MailboxMessage(b"", me, "", b"")
        )
        await self._runner.run_alone(ActorJob(run, {id_: program}, effects.append))
        return effects[0]

    async def leave(self) -> None:
        """Before shutdown, hand the groups that this node runs over to other hosts, so that those
        need not wait for a timeout before they take over.
        """
        held = [group for group in self.groups.values() if group.mailroom and group.leave()]
        self._post(lambda _: None)
        with trio.move_on_after(LEAVE_S_MAX):
            while any(group.holder for group in held):
                await trio.sleep(0.01)

    # --- effects ------------------------------------------------------------------------------

    async def _drive(self, store: ActorStore) -> None:
        node = self._node
        reads = (self.registry.find, self.registry.count_paid)
        setting = ActorSetting(node.key.public, store, *reads, random.randrange, read_timer_ms())
        host = ActorHost(setting)
        self.groups = host.groups
        self._inputs.insert(0, self._follow)
        self._vows = []
        try:
            while True:
                if not self._vows:
                    self._step(host, store)
                if self._vows:
                    await trio.to_thread.run_sync(store.sync)
                    self._send_vows()
                if self._inputs:
                    await trio.lowlevel.checkpoint()
                    continue
                self._news, self._idle = trio.Event(), partial(self._step, host, store)
                await self._news.wait()
                self._idle = None
                if self._failure is not None:
                    raise self._failure
        finally:
            self._idle = self._failure = None

    def _hurry(self) -> None:
        """Process the queued inputs at once, in the caller's task, if the driver's task is idle.
        That is cheaper than waking the driver's task.

        A slow disk sync and any failure are still left to the driver's task.
        """
        step = self._idle
        self._idle = None
        if step is None:
            return
        try:
            step()
            if self._inputs and not self._vows:  # messages that this host sent to itself
                step()
        except Exception as error:  # see `run`
            self._failure = error
        if self._inputs or self._vows or self._failure:
            self._news.set()
        else:
            self._idle = step

    async def _keep_time(self) -> None:
        """Wake the driver every `TIMER_MS` for the protocol's timeouts. The timer rests while this
        node hosts no group of actors and waits for no call.
        """
        while True:
            await self._timer_set.wait()
            await trio.sleep(TIMER_MS / 1000)
            self._timer_set = trio.Event()
            self._post(lambda _: None)

    def _step(self, host: ActorHost, store: ActorStore) -> None:
        setting = host.setting
        now_ms = setting.now_ms = read_timer_ms()
        if now_ms >= self._dated_ms + TIMER_MS:
            self._dated_ms, self._date_ms = now_ms, self._node.main.estimate_agreed_ms()
        setting.date_ms = self._date_ms + now_ms - self._dated_ms
        inputs = self._inputs
        self._inputs = []
        self._frames.clear()
        for work in inputs:
            work(host)
        if not self._timer_set.is_set() and (host.groups or len(host.calls)):
            self._timer_set.set()
            host.on_timer()
        step = host.take_step()
        self._send(step.sends)
        for run in step.runs:
            self._start(host, run)
        if wanting := [host.groups[id_] for id_ in step.wants_fence if id_ in host.groups]:
            self._without_fence += wanting
            self._fence_wanted.set()
        self._runner.flush()
        self._vows = step.vows
        if step.vows and store.sync_time.is_quick():
            store.sync()
            self._send_vows()

    def _send_vows(self) -> None:
        vows = self._vows
        self._vows = []
        self._troubles.pop("disk", None)
        self._send(vows)

    def _send(self, sends: Sends) -> None:
        if not sends:
            return
        by_peer = self._spares.select(sends)
        if own := by_peer.pop(self._node.key.public, None):
            self._inputs.append(partial(_take_own, own))
        if by_peer:
            self._write(by_peer)
        if self._spares.waiting:
            self._has_spared.set()

    async def _release_spares(self) -> None:
        while True:
            await self._has_spared.wait()
            await trio.sleep(LAG_S)
            self._has_spared = trio.Event()
            self._write(self._spares.release())

    def _write(self, by_peer: dict[bytes, list[AnyPart]]) -> None:
        node = self._node
        packed: list[AnyPart] = []
        frames: list[bytes] = []
        with node.transport.at_once():
            for peer, parts in by_peer.items():
                if not node.actor_peers.get(peer):
                    self._dial(peer, set(map(type, parts)) - {ActorAnswer})
                if parts != packed:
                    packed, frames = parts, list(map(_encode, pack(parts)))
                for frame in frames:
                    node.transport.send(peer, frame)

    def _dial(self, peer: bytes, kinds: set[type]) -> None:
        """Have the node connect to a peer to which it sends messages of the types `kinds`.

        Also record whether the peer hosts a group together with this node. That is so if it is sent
        anything other than calls to actors.
        """
        is_fellow = kinds != {ActorCall}
        if kinds and self._node.actor_peers.get(peer) != is_fellow:
            put_newest(self._node.actor_peers, peer, is_fellow, DIALLED_MAX)
            self._on_peers()

    def _start(self, host: ActorHost, run: ActorRun) -> None:
        group = host.groups.get(run.group)
        if group is None or group.holder is None or group.holder.fence != run.fence:
            return
        programs = {}
        for id_ in filter(None, (run.program, run.newer)):
            programs[id_] = self._programs.get(id_) or group.holder.read(PROGRAM + id_) or b""
            if id_ not in self._programs and compute_id(programs[id_]) == id_:
                put_newest(self._programs, id_, programs[id_], PROGRAMS_MAX)

        def then(effect: Effect) -> None:
            self._inputs.append(lambda now: now.on_effect(run, effect))

        self.messages += 1
        self._runner.start(ActorJob(run, programs, then))

    async def _draw_fences(self) -> None:
        """Get fencing tokens from the committee for the groups that this node is about to run.
        Groups that wait at the same time share one token.
        """
        while True:
            await self._fence_wanted.wait()
            self._fence_wanted = trio.Event()
            groups = self._without_fence
            self._without_fence = []
            self._post(partial(ActorHost.on_fence, groups=groups, fence=await self._draw_fence()))

    async def _draw_fence(self) -> int:
        pause_s = AGAIN_S
        while True:
            try:
                fence = await self.registry.draw_fence()
            except EconodeError as error:
                self._note("fence", f"this node cannot get a fencing token to host actors: {error}")
                await trio.sleep(pause_s)
                pause_s = min(2 * pause_s, AGAIN_S_MAX)
            else:
                self._troubles.pop("fence", None)
                return fence


def _encode(message: AboutActors) -> bytes:
    """Encode a message for a peer. Unlike `encode_frame`, this does not sort the keys, because
    receivers do not require that.
    """
    return cbor.encode_ordered(msgspec.to_builtins(message, builtin_types=(bytes,)))


def _take_own(parts: Iterable[AnyPart], host: ActorHost) -> None:
    for part in parts:
        host.handle(host.setting.me, part)


def _pass_on(replied: Replied, answer: ActorAnswer | None) -> None:
    if answer is None:
        replied(False, b"no answer")
    else:
        replied(answer.outcome == "done", answer.value)
