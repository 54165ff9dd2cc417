"""The interface between the sans-I/O actor code and its node: the storage, the shared context
(`ActorSetting`), and the actions to perform (`ActorStep`).

Actors are replicated in groups. A group's state is stored as key-value rows, and each row has the
`index` of the replicated entry that last wrote it.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Protocol

import msgspec

from protocols.extras.actors.deployment import ActorAddress, Deployment
from protocols.extras.actors.messages import AnyPart, GroupEntry, GroupHead, GroupRow
from protocols.extras.actors.records import ActorRun

NOTHING_YET = GroupHead(0, (), 0, 0)


class PaxosState(msgspec.Struct, array_like=True):
    """A host's durable Paxos state for one group of actors, apart from the group's rows."""

    owner: bytes
    name: str
    generation: int
    promised: int = 0
    has_vote: bool = False
    head: GroupHead = NOTHING_YET
    accepted: GroupEntry | None = None


class ActorStorage(Protocol):
    """A host's storage. Changes are visible at once; a crash undoes those since the last sync."""

    def list_standings(self) -> dict[bytes, PaxosState]: ...

    def save(self, group: bytes, standing: PaxosState) -> None: ...

    def get(self, group: bytes, key: bytes) -> bytes | None: ...

    def put(self, group: bytes, rows: Iterable[GroupRow]) -> None: ...

    def scan(self, group: bytes, after: int) -> Iterable[GroupRow]:
        """The rows written by entries later than the entry `after`, in the order of their index."""

    def list_due(self, group: bytes, date_ms: int, count_max: int) -> list[bytes]:
        """The keys of up to `count_max` rows whose `due_ms` is set and has come by `date_ms`, the
        earliest first. These are the actors with an expired timer or with messages to process.
        """

    def forget(self, group: bytes, age_ms: int) -> None:
        """Delete the rows that have expired when the group is `age_ms` old."""

    def delete(self, group: bytes) -> None: ...


@dataclass(slots=True)
class ActorStep:
    """The actions to perform. `sends` go out at once, `vows` once the store is synced; both may be
    for this node itself. `wants_fence`: the groups that need a newly issued fencing token.
    """

    sends: list[tuple[bytes, AnyPart]] = field(default_factory=list)
    vows: list[tuple[bytes, AnyPart]] = field(default_factory=list)
    runs: list[ActorRun] = field(default_factory=list)
    wants_fence: list[bytes] = field(default_factory=list)


@dataclass(slots=True)
class ActorSetting:
    """The context shared by all actor code on one host. The node's driver sets `now_ms` and
    `date_ms` before it passes in each input.
    """

    me: bytes
    store: ActorStorage
    find: Callable[[bytes, str], Deployment | None]
    """Looks up a deployment by owner and name."""
    count_paid: Callable[[bytes, ActorAddress], int]
    """Returns what an account has prepaid for calls of an actor, in the form of `count_prepaid`."""
    draw: Callable[[int], int]
    """Returns a random number below its argument."""
    now_ms: int = 0
    """Monotonic time, for timeouts."""
    date_ms: int = 0
    """An estimate of the committee's agreed time. Only actors' timers and logs use it."""
    load: int = 0
    step: ActorStep = field(default_factory=ActorStep)
