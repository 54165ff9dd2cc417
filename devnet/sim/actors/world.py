"""One seed's simulated world: machines that host actors, an owner that calls them, and faults.

Actors are objects that are replicated on their hosts. They are divided into groups; in each group
one host, the holder, runs the calls and proposes their effects to the others. Faults are injected
for `FAULTS_MS`. Then everything is healed, and the judge checks the final states.
"""

import heapq
import json
from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import count
from random import Random
from typing import Any

from msgspec.structs import replace

from devnet.sim.actors.judge import KEYS, METHODS, ActorJudge
from devnet.sim.actors.machine import ActorMachine
from devnet.sim.actors.store import MemoryStore
from protocols.extras.actors.deployment import Deployment
from protocols.extras.actors.holder import is_majority
from protocols.extras.actors.messages import ActorAnswer, ActorCall, AnyPart, GroupPropose, Verb

OWNER = bytes(32)
FAULTS_MS = 16_000
PATIENCE_MS = 120_000
FAULTS = ("crash", "pause", "partition", "clock", "disk", "move", "hosts", "blackout")


class ActorWorld:
    """One simulation. Call `run` once; `judge.violations` then lists the violated invariants."""

    def __init__(self, seed: int) -> None:
        rng = self.rng = Random(f"actors/{seed}")
        self.now_ms = 10_000_000
        self.fence = 0
        self.judge = ActorJudge()
        self.faults = Counter[str]()
        size = rng.choice((1, 2, 3, 3, 3, 3, 3, 5))
        self._keys = [bytes([number]) * 32 for number in range(1, size + 3)]
        groups = rng.choice((1, 1, 1, 2))
        hosts = tuple(self._keys[:size])
        self.deployment = Deployment(owner=OWNER, name="notes", groups=groups, hosts=hosts)
        self._groups = [self.deployment.name_group(n) for n in range(self.deployment.groups)]
        self.machines = {key: ActorMachine(self, key) for key in (OWNER, *self._keys)}
        self._events: list[tuple[int, int, Callable[..., None], tuple[Any, ...]]] = []
        self._numbers = count()
        self._cut: set[tuple[bytes, bytes]] = set()
        self._loss = rng.choice((0, 0.02, 0.15))
        self._late = rng.choice((0, 0.01, 0.05))
        self._delay_ms = rng.choice((3, 20, 80))
        self._open = 0
        self._ambush = rng.choice((0, 0, 0.1))
        """The chance of an ambush: a holder is cut off from the network just as it proposes an
        effect. It stays cut off until another holder is ambushed.
        """
        self._ambushed = b""

    def run(self) -> ActorWorld:
        rng = self.rng
        for machine in self.machines.values():
            machine.start()
        self._ask_groups("install", b"notes", lambda _: self._publish(state="running"))
        kinds = rng.sample(FAULTS, rng.randint(2, len(FAULTS)))
        for _ in range(rng.randint(4, 16)):
            self.after(rng.randrange(FAULTS_MS), self._break, rng.choice(kinds))
        for _ in range(rng.randint(15, 40)):
            self.after(rng.randrange(FAULTS_MS), self._use)
        ends_ms = self.now_ms + FAULTS_MS
        self._pass(lambda: self.now_ms > ends_ms)
        self._cut = set()
        self._loss = 0
        self._late = 0
        self._ambush = 0
        for machine in self.machines.values():
            # Set the clock so far ahead that all timers of the actors are due.
            machine.paused_until_ms = 0
            machine.ahead_ms = 4_000_000
            machine.start()
        self._pass(lambda: not self._open and not self.deployment.former)
        self._read_end()
        return self

    def after(self, ms: int, work: Callable[..., None], *arguments: Any) -> None:
        heapq.heappush(self._events, (self.now_ms + ms, next(self._numbers), work, arguments))

    def draw_delay(self) -> int:
        random = self.rng.random
        return 1 + int(random() * (3_000 if random() < self._late else self._delay_ms))

    def send(self, sender: bytes, to: bytes, part: AnyPart) -> None:
        """Send a message between machines. It may be lost, overtaken or delivered twice."""
        if isinstance(part, GroupPropose):
            self.judge.see_entry(part.group, part.entry)
            is_due = self.deployment.state == "running" and sender != self._ambushed
            if is_due and self.rng.random() < self._ambush:
                self._ambushed = sender
                self.faults["ambush"] += 1
        if self._ambush and self._ambushed in (sender, to):
            return
        dice = self.rng.random()
        if dice >= self._loss and (sender, to) not in self._cut:
            for _ in range(2 if dice > 1 - self._late else 1):
                self.after(self.draw_delay(), self.machines[to].receive, sender, part)

    def _pass(self, is_done: Callable[[], bool]) -> None:
        ends_ms = self.now_ms + PATIENCE_MS
        while not is_done() and not self.judge.violations:
            self.now_ms, _, work, arguments = heapq.heappop(self._events)
            work(*arguments)
            if self.now_ms > ends_ms:
                self.judge.violations.append("the actors do not recover")

    # --- the owner ----------------------------------------------------------------------------

    def _ask(
        self,
        group: int,
        what: tuple[str, Verb, str, bytes],
        then: Callable[[Any], None],
        ms: int = 2 * PATIENCE_MS,
    ) -> None:
        def answered(answer: ActorAnswer | None) -> None:
            self._open -= 1
            if answer is not None:
                self.judge.require(answer.outcome == "done", f"a call was {answer.outcome}")
                self.after(0, then, json.loads(answer.value[:10_000]))

        owner = self.machines[OWNER]
        assert owner.host is not None
        call = ActorCall(self._groups[group], next(self._numbers).to_bytes(16), 0, None, *what)
        self._open += 1
        owner.post(owner.host, partial(owner.host.calls.start, self.deployment, call, ms, answered))

    def _ask_groups(self, verb: Verb, arguments: bytes, then: Callable[[list[Any]], None]) -> None:
        answers: list[Any] = []

        def collect(answer: Any) -> None:
            answers.append(answer)
            if len(answers) == len(self._groups):
                then(answers)

        for group in range(len(self._groups)):
            self._ask(group, ("", verb, "", arguments), collect)

    def _use(self) -> None:
        rng = self.rng
        judge = self.judge
        key = rng.choice(KEYS)
        method = rng.choice(METHODS)
        word = f"{next(self._numbers)}{method}"
        known = judge.known[key]
        verb: Verb = rng.choice(("call", "call", "call", "send", "read"))

        def see(answer: Any) -> None:
            if verb == "read":
                judge.see_state(key, list(answer["state"]), known)
            else:
                judge.see_answer(key, word, answer, known)

        self._ask(self.deployment.find_group(key), (key, verb, method, word.encode()), see)

    def _read_end(self) -> None:
        """Read all actors until two rounds in a row agree and no mail or timers are left; then have
        the judge check the final states."""
        former: dict[str, Any] = {}
        ends_ms = self.now_ms + PATIENCE_MS
        while not self.judge.violations:
            found = self._read_all()
            is_busy = any(x["mailbox"] or x["outbox"] or x["timers"] for x in found.values())
            if found == former and not is_busy and not self.judge.violations:
                self.judge.see_end({key: list(found[key]["state"]) for key in KEYS})
                return
            former = found
            self.judge.require(self.now_ms < ends_ms, "mail or timers are left for ever")
            if is_busy:
                self._wait(500)

    def _wait(self, ms: int) -> None:
        ends_ms = self.now_ms + ms
        self._pass(lambda: self.now_ms > ends_ms)

    def _read_all(self) -> dict[str, Any]:
        found: dict[str, Any] = {}
        for key in KEYS:
            keep = partial(found.__setitem__, key)
            self._ask(self.deployment.find_group(key), (key, "read", "", b""), keep)
        self._pass(lambda: len(found) == len(KEYS))
        return found

    def _publish(self, **changes: Any) -> None:
        self.deployment = replace(self.deployment, **changes)
        for machine in self.machines.values():
            self.after(10 * self.draw_delay(), machine.catch_up)

    def _change_hosts(self) -> None:
        """Move the actors to a random new set of hosts, as `econode actor deploy` does."""
        hosts = tuple(self.rng.sample(self._keys, self.rng.choice((1, 2, 3, 3, 3))))
        self.deployment = self.deployment.with_hosts(hosts)
        version = self.deployment.hosts_version
        self._publish()

        def look(statuses: list[Any]) -> None:
            if self.deployment.hosts_version != version:
                return
            if statuses and all(each["hosts_version"] == version for each in statuses):
                self._publish(former=())
            else:
                self.after(500, self._ask_groups, "status", b"", look)

        look([])

    # --- faults -------------------------------------------------------------------------------

    def _break(self, kind: str) -> None:
        rng = self.rng
        machine = self.machines[rng.choice(self.deployment.all_hosts)]
        ms = rng.choice((10, 500, 2_500, 5_000))
        if kind in ("crash", "blackout"):
            for each in [machine] if kind == "crash" else [self.machines[k] for k in self._keys]:
                each.crash()
                self.after(rng.randint(1, ms), each.start)
        elif kind == "pause":
            machine.paused_until_ms = self.now_ms + ms
        elif kind == "partition":
            side = {machine.key, *rng.sample(list(self.machines), rng.randint(0, 2))}
            cut = {(one, other) for one in side for other in self.machines if other not in side}
            cut |= {(other, one) for one, other in cut} if rng.random() < 0.7 else set()
            self._cut |= cut
            self.after(ms + 1_000, self._cut.difference_update, cut)
        elif kind == "clock":
            machine.ahead_ms = rng.randint(-3_600_000, 3_600_000)
        elif kind == "move":
            what: tuple[str, Verb, str, bytes] = ("", "move", "", machine.key)
            self._ask(rng.randrange(len(self._groups)), what, lambda _: None, 2_000)
        elif kind == "hosts" and self.deployment.state == "running":
            self._change_hosts()
        elif kind == "disk" and self._can_lose(machine):
            machine.crash()
            machine.store = MemoryStore()
            self.after(ms, machine.start)
        else:
            return
        self.faults[kind] += 1

    def _can_lose(self, lost: ActorMachine) -> bool:
        """Whether the machine `lost` may lose its disk. Without it, a majority must remain in every
        list of hosts that is in use or soon may be; otherwise no protocol could keep the data.
        """
        for group in self._groups:
            stores = [machine.store for machine in self.machines.values()]
            lists = {head.hosts for store in stores for head in store.list_heads(group)}
            lists |= {machine.deployment.hosts for machine in self.machines.values()}
            others = (machine for machine in self.machines.values() if machine is not lost)
            left = [machine.key for machine in others if machine.store.has_vote(group)]
            if not all(is_majority(left, hosts) for hosts in (*lists, self.deployment.hosts)):
                return False
        return True
