"""The program of the simulated actors (replicated objects), and the invariants that they must
satisfy.

Each actor's state is the list of the messages that it got, called its notes. Every message is a
unique `word`, and its `place` is its position in that list, counted from 1. So the final states
show which messages took effect, how often and in which order, and every reply can be compared with
them.
"""

import json
from collections import Counter

from devnet.sim.actors.store import MemoryStore
from protocols.extras.actors.deployment import ActorAddress
from protocols.extras.actors.messages import GroupEntry, GroupRow
from protocols.extras.actors.records import ActorRun, Effect, Letter, Timer

KEYS = ("a", "b", "sink")
METHODS = ("note", "note", "forward", "delay", "large")
_PADDING = b" " * 120_000
"""Makes replies so large that copying an actor's data to another host takes several messages."""


def run_program(run: ActorRun) -> Effect:
    """Append the message to the state, and reply with its position. The method `forward` also sends
    a message to the actor `sink`, and `delay` sets a timer."""
    method = run.message.method
    word = run.message.arguments.decode()
    notes = [*json.loads(run.state), word]
    sink = ActorAddress(run.actor.owner, run.actor.name, "sink")
    again = f"{word}+".encode()
    return Effect(
        "done",
        b"%d" % len(notes) + (_PADDING if method == "large" else b""),
        state=json.dumps(notes).encode(),
        letters=(Letter(sink, "send", "note", again),) if method == "forward" else (),
        timers={word: Timer(700, 0, again)} if method == "delay" else {},
    )


class ActorJudge:
    def __init__(self) -> None:
        self.violations: list[str] = []
        self._proposed: dict[tuple[bytes, int, int], GroupEntry] = {}
        self._applied: dict[tuple[bytes, int], dict[bytes, GroupRow]] = {}
        self.answered: dict[str, tuple[str, int | None]] = {}
        """For each answered message: its actor's key, and its position according to the reply."""
        self.known = dict.fromkeys(KEYS, 0)
        """By actor, the greatest length of its list of messages that any reply has shown."""
        self._read: list[tuple[str, list[str]]] = []

    def require(self, holds: bool, what: str) -> None:
        if not holds:
            self.violations.append(what)

    def see_entry(self, group: bytes, entry: GroupEntry) -> None:
        first = self._proposed.setdefault((group, entry.fence, entry.head.index), entry)
        self.require(first == entry, "two effects under one fence")

    def see_store(self, store: MemoryStore) -> None:
        for group, standing in store.standings.items():
            index = standing.head.index
            rows = store.rows[group]
            if self._applied.get((group, index)) != rows and not store.scan(group, index):
                first = self._applied.setdefault((group, index), dict(rows))
                self.require(first == rows, "two hosts differ after the same entry")

    def see_answer(self, key: str, word: str, place: int | None, known: int) -> None:
        """Record a reply, and check that the message came after all that were answered before it.

        `known` is the actor's value in `self.known` at the time when the call began.
        """
        self.answered[word] = (key, place)
        if place is not None:
            self.require(place > known, "a call went before one that was answered earlier")
            self.known[key] = max(self.known[key], place)

    def see_state(self, key: str, notes: list[str], known: int) -> None:
        self.require(len(notes) >= known, "a read missed what was answered before it")
        self.known[key] = max(self.known[key], len(notes))
        self._read.append((key, notes))

    def see_end(self, states: dict[str, list[str]]) -> None:
        counts = Counter(word for notes in states.values() for word in notes)
        self.require(max(counts.values(), default=1) == 1, "a message took effect twice")
        for word, (key, place) in self.answered.items():
            noted = states[key] if place is None else states[key][place - 1 : place]
            self.require(word in noted, "an acknowledged effect is lost")
        for key, notes in self._read:
            self.require(states[key][: len(notes)] == notes, "a read showed what never held")
        due = {f"{word}+" for word in counts if word.endswith(("forward", "delay"))}
        followed = {word for word in counts if word.endswith("+")}
        self.require(due == followed, "a letter or timer is lost, or has no cause")
        for notes in states.values():
            sent = [f"{word}+" for word in notes if word.endswith("forward")]
            arrived = [word for word in states["sink"] if word in sent]
            self.require(sent == arrived, "letters arrived out of order")
