"""A simulated machine with actors. It drives the real `ActorHost`, as a node's driver would.

An `ActorHost` keeps replicas of actors (objects with a state and a mailbox). It takes inputs and
returns a step: messages to send now (`sends`), messages to send only after the disk is synced
(`vows`), calls to run, and groups of actors that need a new fence (a fencing token).
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from devnet.sim.actors.judge import run_program
from devnet.sim.actors.store import MemoryStore
from protocols.extras.actors.deployment import Deployment
from protocols.extras.actors.group import HostedGroup
from protocols.extras.actors.host import TIMER_MS, ActorHost
from protocols.extras.actors.messages import AnyPart
from protocols.extras.actors.step import ActorSetting

if TYPE_CHECKING:
    from devnet.sim.actors.world import ActorWorld

Input = Callable[[], None]


class ActorMachine:
    """A machine with a store, a clock and a process. `host` is None while the machine is down."""

    def __init__(self, world: ActorWorld, key: bytes) -> None:
        self._world = world
        self.key = key
        self.store = MemoryStore()
        self.host: ActorHost | None = None
        self.deployment: Deployment = world.deployment
        """The actors' deployment (their hosts and status) as this machine last saw it. The world's
        may be newer.
        """
        self.ahead_ms = self.paused_until_ms = 0
        self._speed = world.rng.randint(80, 125)
        """The speed of this machine's timers, in per cent of the true speed."""
        self._inputs: list[Input] = []
        self._is_syncing = False

    def start(self) -> None:
        if self.host is None:
            draw = self._world.rng.randrange
            setting = ActorSetting(
                self.key, self.store, lambda *_: self.deployment, lambda *_: 0, draw
            )
            self._set_times(setting)
            self.host = ActorHost(setting)
            self.catch_up()
            self._tick(self.host)

    def crash(self) -> None:
        self.host = None
        self._inputs = []
        self._is_syncing = False
        self.store.crash()

    def catch_up(self) -> None:
        self.deployment = self._world.deployment
        if self.host is not None:
            self.post(self.host, partial(self.host.follow, [self.deployment]))

    def receive(self, peer: bytes, part: AnyPart) -> None:
        if self.host is not None:
            self.post(self.host, partial(self.host.handle, peer, part))

    def post(self, host: ActorHost, work: Input) -> None:
        """Queue an input for `host`. Drop it if the machine has crashed since `host` was
        started."""
        if host is self.host:
            self._inputs.append(work)
            self._work(host)

    def _set_times(self, setting: ActorSetting) -> None:
        setting.now_ms = self._world.now_ms * self._speed // 100
        setting.date_ms = self._world.now_ms + self.ahead_ms

    def _tick(self, host: ActorHost) -> None:
        if host is self.host:
            self._world.after(2 * TIMER_MS, self._tick, host)
            if host.groups or len(host.calls) or self._inputs:
                self.post(host, host.on_timer)

    def _work(self, host: ActorHost) -> None:
        world = self._world
        if self._is_syncing or world.now_ms < self.paused_until_ms:
            return
        self._set_times(host.setting)
        inputs = self._inputs
        self._inputs = []
        for work in inputs:
            work()
        step = host.take_step()
        for peer, part in step.sends:
            world.send(self.key, peer, part)
        for run in step.runs:
            done = partial(host.on_effect, run, run_program(run))
            world.after(world.draw_delay(), self.post, host, done)
        if groups := [host.groups[id_] for id_ in step.wants_fence if id_ in host.groups]:
            world.after(world.draw_delay(), self._order_fence, host, groups)
        if step.vows:
            self._is_syncing = True
            world.after(world.draw_delay(), self._end_sync, host, step.vows)

    def _end_sync(self, host: ActorHost, vows: list[tuple[bytes, AnyPart]]) -> None:
        if host is not self.host:
            return
        self.store.sync()
        self._is_syncing = False
        self._world.judge.see_store(self.store)
        for peer, part in vows:
            if peer == self.key:
                self._inputs.append(partial(host.handle, peer, part))
            else:
                self._world.send(self.key, peer, part)
        if self._inputs:
            self._work(host)

    def _order_fence(self, host: ActorHost, groups: list[HostedGroup]) -> None:
        world = self._world
        world.fence += 1
        self.catch_up()
        world.after(
            world.draw_delay(), self.post, host, partial(host.on_fence, groups, world.fence)
        )
