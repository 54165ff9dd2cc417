"""One host whose disk and programs answer at once, and accounts that speak to it."""

from itertools import count

from msgspec.structs import replace

from devnet.sim.actors.judge import run_program
from devnet.sim.actors.store import MemoryStore
from protocols.extras.actors.deployment import Deployment
from protocols.extras.actors.host import ActorHost
from protocols.extras.actors.messages import ActorCall
from protocols.extras.actors.step import ActorSetting

OWNER, HOST, GUEST = (bytes([number]) * 32 for number in (1, 2, 3))


class OneHost:
    def __init__(self, program=run_program, **terms):
        self.deployment = Deployment(owner=OWNER, name="notes", hosts=(HOST,), **terms)
        self.group, self.program, self.paid = self.deployment.name_group(0), program, 0
        self.setting = ActorSetting(
            HOST, MemoryStore(), self.find, lambda *_: self.paid, lambda _: 0
        )
        self.host, self.numbers = ActorHost(self.setting), count(1)
        self.host.follow([self.deployment])
        self.settle()
        self.wait(1_000)
        self.ask(OWNER, "install", b"notes")
        self.deployment = replace(self.deployment, state="running")
        self.host.follow([self.deployment])

    def find(self, owner, name):
        return self.deployment if (owner, name) == (OWNER, "notes") else None

    def settle(self):
        """What it says to others, until it has nothing left to do. A program may give None: that
        run never ends."""
        said, host = [], self.host
        while True:
            step = host.take_step()
            said += [part for _, part in step.sends]
            if not (step.vows or step.runs or step.wants_fence):
                return said
            for peer, part in step.vows:
                host.handle(peer, part)
            for run in step.runs:
                if effect := self.program(run):
                    host.on_effect(run, effect)
            host.on_fence([host.groups[id_] for id_ in step.wants_fence], next(self.numbers))

    def wait(self, ms):
        self.setting.now_ms += ms
        self.setting.date_ms += ms
        self.host.on_timer()
        return self.settle()

    def make_call(self, verb, arguments=b"x", key="a", sender=None, id_=None):
        id_ = (id_ or next(self.numbers)).to_bytes(16)
        return ActorCall(self.group, id_, 0, sender, key, verb, "note", arguments)

    def ask(self, peer, *what, **more):
        """The answer, if there is one."""
        self.host.handle(peer, self.make_call(*what, **more))
        return next(iter(self.settle()), None)
