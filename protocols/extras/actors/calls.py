"""The caller's side: finds the host that runs an actor, and repeats a call until it is answered.

Actors are replicated in groups on several hosts, and one host at a time runs a group. That host has
the group's highest fencing token (`fence`).
"""

from collections.abc import Callable
from dataclasses import dataclass

from protocols.bounded import put_newest
from protocols.extras.actors.deployment import Deployment
from protocols.extras.actors.messages import ActorAnswer, ActorCall
from protocols.extras.actors.step import ActorSetting

ANSWER_MS = 600
"""A call without an answer is repeated after this time. A host that is still running the call
answers the repeat with "working".
"""
PAUSE_MS_MIN, PAUSE_MS_MAX = 40, 640
"""The pause between attempts while no host runs the actor, or it is busy; it doubles each time."""
SILENCES_MAX = 2
OPEN_MS = 2_000
"""A circuit breaker: after SILENCES_MAX unanswered attempts, a host gets none for OPEN_MS, and then
a single trial.
"""
KNOWN_MAX = 4_096

Answered = Callable[[ActorAnswer | None], None]
"""A callback that gets the answer, or None after a timeout, when the call may still take effect."""


@dataclass(slots=True)
class _Open:
    deployment: Deployment
    call: ActorCall
    answered: list[Answered]
    ends_ms: int
    due_ms: int = 0
    asked: bytes | None = None
    """The host whose answer is awaited."""
    tries: int = 0
    pause_ms: int = PAUSE_MS_MIN


@dataclass(slots=True)
class _Circuit:
    silences: int = 0
    open_until_ms: int = 0


class PendingActorCalls:
    """All calls of one node that have no answer yet."""

    def __init__(self, setting: ActorSetting) -> None:
        self._setting = setting
        self._open: dict[tuple[bytes, bytes, int], _Open] = {}
        self._holders: dict[bytes, tuple[int, bytes]] = {}
        """By group of actors: the highest known fencing token, and the host that has it."""
        self._circuits: dict[bytes, _Circuit] = {}

    def __len__(self) -> int:
        return len(self._open)

    def start(self, deployment: Deployment, call: ActorCall, ms: int, answered: Answered) -> None:
        ends_ms = self._setting.now_ms + ms
        name = (call.group, call.id, call.number)
        if known := self._open.get(name):
            known.answered.append(answered)
            known.ends_ms = max(known.ends_ms, ends_ms)
        else:
            self._open[name] = _Open(deployment, call, [answered], ends_ms)
            self._try(self._open[name])

    def on_answer(self, peer: bytes, answer: ActorAnswer) -> None:
        each = self._open.get((answer.group, answer.id, answer.number))
        if each is None or peer not in each.deployment.all_hosts:
            return
        self._circuits.pop(peer, None)
        fence, holder = self._holders.get(answer.group, (0, None))
        is_news = answer.fence > fence and answer.holder in each.deployment.all_hosts
        if is_news and answer.holder is not None:
            put_newest(self._holders, answer.group, (answer.fence, answer.holder), KNOWN_MAX)
        elif answer.outcome == "elsewhere" and peer == holder:
            del self._holders[answer.group]
        if answer.outcome not in ("working", "busy", "elsewhere"):
            self._end(each, answer)
        elif answer.outcome == "working":
            each.asked = None
        elif is_news and answer.outcome == "elsewhere" and each.tries <= 2:
            self._try(each)
        else:
            self._pause(each)

    def on_timer(self) -> None:
        now_ms = self._setting.now_ms
        due = [each for each in self._open.values() if now_ms >= min(each.due_ms, each.ends_ms)]
        for host in dict.fromkeys(each.asked for each in due if each.asked is not None):
            circuit = self._circuits.get(host) or _Circuit()
            circuit.silences += 1
            if circuit.silences >= SILENCES_MAX:
                circuit.open_until_ms = now_ms + OPEN_MS
            put_newest(self._circuits, host, circuit, KNOWN_MAX)
        for each in due:
            if now_ms >= each.ends_ms:
                self._end(each, None)
                continue
            known = each.deployment
            each.deployment = self._setting.find(known.owner, known.name) or known
            self._try(each)

    def _try(self, each: _Open) -> None:
        now_ms = self._setting.now_ms
        group = each.call.group
        _, host = self._holders.get(group, (0, b""))
        if host not in each.deployment.all_hosts or self._is_shunned(host):
            hosts = [x for x in each.deployment.rank_hosts(group) if not self._is_shunned(x)]
            if not hosts:
                self._pause(each)
                return
            host = hosts[each.tries % len(hosts)]
        circuit = self._circuits.get(host)
        if circuit is not None and circuit.silences >= SILENCES_MAX:
            # allow this one trial, then block the host again
            circuit.open_until_ms = now_ms + OPEN_MS
        each.asked, each.due_ms, each.tries = host, now_ms + ANSWER_MS, each.tries + 1
        self._setting.step.sends.append((host, each.call))

    def _is_shunned(self, host: bytes) -> bool:
        return host in self._circuits and self._circuits[host].open_until_ms > self._setting.now_ms

    def _pause(self, each: _Open) -> None:
        half = each.pause_ms // 2
        each.asked, each.due_ms = None, self._setting.now_ms + half + self._setting.draw(half)
        each.pause_ms = min(2 * each.pause_ms, PAUSE_MS_MAX)

    def _end(self, each: _Open, answer: ActorAnswer | None) -> None:
        del self._open[each.call.group, each.call.id, each.call.number]
        for answered in each.answered:
            answered(answer)
