"""Peer messages between the hosts of actors, and from their callers; the connection authenticates
them.

Actors are replicated in groups, by Paxos. The host that runs a group is its holder, and its ballot
number is a fence: a fencing token from the ledger.

A group's state is a set of key-value rows. An entry is one numbered, replicated change of rows.
"""

from collections.abc import Iterable, Iterator
from typing import Annotated, Literal

import msgspec

from identity.schema import U63, Key
from protocols.extras.actors.deployment import ActorAddress, ActorKey, Hosts

VALUE_BYTES_MAX = 128 * 1024
"""The size limit of arguments, a reply, a state and a program."""
ROW_BYTES_MAX = 384 * 1024
FULL_BYTES = 384 * 1024
"""No further change is added to an entry that has reached this size. The limit leaves room for the
last change, so that the entry still fits into one network frame.
"""
ITEM_BYTES = 128
"""The overhead counted for each row, which bounds the number of rows in a frame."""
ROWS_MAX = 4_096
PARTS_MAX = 512
METHOD_CHARS_MAX = 64

ShortId = Annotated[bytes, msgspec.Meta(min_length=16, max_length=16)]
Method = Annotated[str, msgspec.Meta(max_length=METHOD_CHARS_MAX)]
Verb = Literal["call", "send", "subscribe", "unsubscribe", "read", "status", "install", "move"]
Outcome = Literal["done", "failed", "refused", "unpaid", "working", "busy", "elsewhere"]


class GroupRow(msgspec.Struct, frozen=True, array_like=True):
    """One stored value of a group, last written by the entry numbered `index`.

    `due_ms` is the agreed time at which the holder must wake the row's actor, for a timer or for
    mail. The row expires when the group's age reaches `ends_ms`. In both fields 0 means never.
    """

    key: Annotated[bytes, msgspec.Meta(min_length=1, max_length=1_024)]
    value: Annotated[bytes, msgspec.Meta(max_length=ROW_BYTES_MAX)]
    due_ms: U63
    ends_ms: U63
    index: U63

    @property
    def size(self) -> int:
        return len(self.key) + len(self.value) + ITEM_BYTES


Rows = Annotated[tuple[GroupRow, ...], msgspec.Meta(max_length=ROWS_MAX)]


class GroupHead(msgspec.Struct, frozen=True, array_like=True):
    """The state of a group after its entry `index`. A majority of `hosts` decides the next entry.
    `age_ms` is the total time for which hosts have run the group; unlike a date, it cannot jump
    because of a wrong clock.
    """

    index: U63
    hosts: Hosts
    hosts_version: U63
    age_ms: U63


class GroupEntry(msgspec.Struct, frozen=True, array_like=True):
    """One replicated change: the rows written by some actors' messages, proposed under `fence`."""

    fence: U63
    head: GroupHead
    rows: Rows


class GroupMessage(msgspec.Struct, frozen=True, tag_field="type"):
    """Base of all messages about one group."""

    group: ShortId


class GroupClaim(GroupMessage, frozen=True, tag="claim"):
    """Asks for the promise to refuse lower fences (Paxos's prepare). With fence 0 it only asks
    whether the receiver has lost contact with the holder too.
    """

    fence: U63


class GroupPromise(GroupMessage, frozen=True, tag="promise"):
    """The answer to a claim: the index of the last entry that the sender applied, and the undecided
    entry that it accepted after that. `has_vote` is false for a host that is new or lost its disk,
    and so may have forgotten entries.
    """

    fence: U63
    applied: U63
    accepted: GroupEntry | None
    has_vote: bool


class GroupOutbid(GroupMessage, frozen=True, tag="outbid"):
    """Rejects a claim, proposal or heartbeat: the sender has promised the higher `fence`."""

    fence: U63
    has_vote: bool


class GroupPropose(GroupMessage, frozen=True, tag="propose"):
    """Proposes the next entry; all earlier entries are decided. `is_new` is false if the holder is
    proposing a former holder's entry again.
    """

    entry: GroupEntry
    is_new: bool


class GroupBeat(GroupMessage, frozen=True, tag="beat"):
    """The holder's heartbeat. It also says that the entries up to `applied` are decided."""

    fence: U63
    applied: U63


class GroupStored(GroupMessage, frozen=True, tag="stored"):
    """The sender has the entries up to `index`. `hosts_version` is that of the deployment as the
    sender knows it; `load` is the sender's load over all groups.
    """

    fence: U63
    index: U63
    has_vote: bool
    hosts_version: U63
    load: U63


class GroupFetch(GroupMessage, frozen=True, tag="fetch"):
    """Asks for the rows that were written after the entry `after`."""

    after: U63


class GroupPage(GroupMessage, frozen=True, tag="page"):
    """The answer to a fetch: the rows last written by the entries from `after` + 1 to `until`, as
    they stand at the sender's `head`.
    """

    after: U63
    until: U63
    head: GroupHead
    rows: Rows


class GroupHandOver(GroupMessage, frozen=True, tag="hand_over"):
    """The holder of `fence` asks the receiver to take its place."""

    fence: U63


class ActorCall(GroupMessage, frozen=True, tag="call"):
    """A message for the actor `key`, repeated until it is answered. `arguments` are JSON.

    `sender` is set if a host sends the message on behalf of an actor. All messages from one actor
    to another share an `id`, and have increasing `number`s. Other calls have the number 0.
    """

    id: ShortId
    number: U63
    sender: ActorAddress | None
    key: ActorKey
    verb: Verb
    method: Method
    arguments: Annotated[bytes, msgspec.Meta(max_length=VALUE_BYTES_MAX)]


class ActorAnswer(GroupMessage, frozen=True, tag="answer"):
    """The answer to an `ActorCall`. `value` is JSON if the outcome is `done`, and otherwise a
    reason. After `working`, `busy` or `elsewhere` the caller keeps trying. `holder` is the host
    that runs the group under `fence`, as far as the sender knows.
    """

    id: ShortId
    number: U63
    outcome: Outcome
    value: Annotated[bytes, msgspec.Meta(max_length=ROW_BYTES_MAX)]
    holder: Key | None
    fence: U63


AnyPart = (
    GroupClaim
    | GroupPromise
    | GroupOutbid
    | GroupPropose
    | GroupBeat
    | GroupStored
    | GroupFetch
    | GroupPage
    | GroupHandOver
    | ActorCall
    | ActorAnswer
)


class AboutActors(msgspec.Struct, frozen=True, tag_field="type", tag="about_actors"):
    """A batch of messages about actors from one node to another."""

    parts: Annotated[tuple[AnyPart, ...], msgspec.Meta(max_length=PARTS_MAX)]


def pack(parts: Iterable[AnyPart]) -> Iterator[AboutActors]:
    """Batch the parts, in order, into few messages that each fit into a network frame."""
    taken: list[AnyPart] = []
    total = 0
    for part in parts:
        size = _measure(part)
        if taken and (total + size > FULL_BYTES or len(taken) == PARTS_MAX):
            yield AboutActors(tuple(taken))
            taken = []
            total = 0
        taken.append(part)
        total += size
    if taken:
        yield AboutActors(tuple(taken))


def _measure(part: AnyPart) -> int:
    """The approximate size of a part, without the few bytes that every part has."""
    match part:
        case ActorCall():
            return len(part.arguments) + 4 * (len(part.key) + len(part.method))
        case ActorAnswer():
            return len(part.value)
        case (
            GroupPropose(entry=GroupEntry(rows=rows))
            | GroupPromise(accepted=GroupEntry(rows=rows))
            | GroupPage(rows=rows)
        ):
            return sum(row.size for row in rows)
    return 0
