"""What the parts of a host are given, and what they want done."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Protocol

import msgspec

from protocols.actors.deployment import ActorAddress, Deployment
from protocols.actors.messages import AnyPart, GroupEntry, GroupHead, GroupRow
from protocols.actors.records import Run

NOTHING_YET = GroupHead(0, (), 0, 0)


class Standing(msgspec.Struct, array_like=True):
    """What a host must remember of a group beside its rows."""

    owner: bytes
    name: str
    generation: int
    promised: int = 0
    has_vote: bool = False
    head: GroupHead = NOTHING_YET
    accepted: GroupEntry | None = None


class Store(Protocol):
    """A host's copies. Changes are seen at once; a crash takes back all since the last sync."""

    def list_standings(self) -> dict[bytes, Standing]: ...

    def save(self, group: bytes, standing: Standing) -> None: ...

    def get(self, group: bytes, key: bytes) -> bytes | None: ...

    def put(self, group: bytes, rows: Iterable[GroupRow]) -> None: ...

    def scan(self, group: bytes, after: int) -> Iterable[GroupRow]:
        """The rows with a higher index, by index."""

    def list_due(self, group: bytes, date_ms: int, count_max: int) -> list[bytes]:
        """The keys of the rows that are due, the earliest first."""

    def forget(self, group: bytes, age_ms: int) -> None:
        """Rows that have ended by then are needed no more."""

    def delete(self, group: bytes) -> None: ...


@dataclass(slots=True)
class ActorStep:
    """`sends` go out at once, `vows` once the store is synced; both may be for this node itself.
    `wants_fence`: groups that wait for a fence that is ordered after this moment."""

    sends: list[tuple[bytes, AnyPart]] = field(default_factory=list)
    vows: list[tuple[bytes, AnyPart]] = field(default_factory=list)
    runs: list[Run] = field(default_factory=list)
    wants_fence: list[bytes] = field(default_factory=list)


@dataclass(slots=True)
class Setting:
    """Shared by all parts of one host. Its driver sets both times before each input."""

    me: bytes
    store: Store
    find: Callable[[bytes, str], Deployment | None]
    """By owner and name."""
    count_paid: Callable[[bytes, ActorAddress], int]
    """What an account paid for calls of an actor, as `count_prepaid` gives it."""
    draw: Callable[[int], int]
    """A random number below this one."""
    now_ms: int = 0
    """Never goes back."""
    date_ms: int = 0
    """About the committee's agreed time; for actors' timers and logs alone."""
    load: int = 0
    step: ActorStep = field(default_factory=ActorStep)
