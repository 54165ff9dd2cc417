"""The stored records of actors, and the inputs and outputs of one run of an actor's program."""

from typing import Annotated, Any, Literal

import msgspec

from identity.errors import InvalidSchema
from protocols.extras.actors.deployment import ActorAddress
from protocols.extras.actors.messages import Method, Outcome, Verb

ACTOR, LOG, RECEIPT, SPENT, PROGRAM, NEWEST = b"a", b"l", b"r", b"s", b"p", b"n"
"""Records are stored as key-value rows. These first bytes of a key give the kind of record."""

_Date = Annotated[int, msgspec.Meta(ge=0, lt=1 << 47)]


class ActorProgram(msgspec.Struct, frozen=True, omit_defaults=True):
    """The program that actors run, stored as JSON: a class in the Python text `source`, or the
    service at `url`.

    With `is_exact`, values that would not survive a round trip through JSON are refused. Programs
    deployed by earlier releases lack the flag, and hosts of those releases ignore it.
    """

    source: str
    file: str
    class_name: str
    url: str
    is_exact: bool = False


class Arguments(msgspec.Struct, frozen=True, omit_defaults=True):
    """The arguments of a method, as JSON. `are_words`: they are unparsed text, as typed."""

    arguments: list[Any] = []
    keywords: dict[str, Any] = {}
    are_words: bool = False


class MailboxMessage(msgspec.Struct, frozen=True, array_like=True):
    """A method to run for the account `caller`. `id` stays the same if it has to run again."""

    id: bytes
    caller: bytes
    method: str
    arguments: bytes


class Timer(msgspec.Struct, frozen=True, array_like=True):
    """Runs its method at `due_ms`, and then every `every_ms` unless that is 0."""

    due_ms: int
    every_ms: int
    arguments: bytes


class Letter(msgspec.Struct, frozen=True, array_like=True):
    """A message from one actor to another, kept in the outbox until it is delivered."""

    to: ActorAddress
    verb: Verb
    method: Method
    arguments: bytes
    number: int = 0


class Subscriber(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    topic: str
    actor: ActorAddress
    method: Method
    is_pattern: bool = False


class ActorRecord(msgspec.Struct, frozen=True, array_like=True):
    """The persistent data of one actor."""

    program: bytes = b""
    """The id of the program that wrote `state`."""
    state: bytes = b"{}"
    mailbox: tuple[MailboxMessage, ...] = ()
    timers: dict[str, Timer] = {}
    """The timers, by method."""
    outbox: tuple[Letter, ...] = ()
    subscribers: tuple[Subscriber, ...] = ()
    handled: int = 0
    sent: int = 0
    passed_over: bytes = b""
    """A newer program to which the state could not be migrated."""


class ActorReceipt(msgspec.Struct, frozen=True, array_like=True):
    """The stored answer to a call that took effect, for answering repeats."""

    number: int
    outcome: Outcome
    value: bytes


class ActorRun(msgspec.Struct, frozen=True, array_like=True):
    """A request to run one message on an actor's state. If `newer` is set, the state is first
    migrated from `program` to that newer program.
    """

    group: bytes
    fence: int
    actor: ActorAddress
    program: bytes
    newer: bytes
    state: bytes
    message: MailboxMessage


class Effect(msgspec.Struct, frozen=True, array_like=True):
    """The result of a run. Unless it is `done`, `value` says why and only `printed` counts.
    `unavailable` is a transient failure that is not the message's fault.
    """

    outcome: Literal["done", "failed", "unavailable"]
    value: bytes
    printed: str = ""
    state: bytes = b""
    is_migrated: bool = False
    letters: tuple[Letter, ...] = ()
    published: tuple[tuple[str, bytes], ...] = ()
    """The messages that the run published, each as a topic and the arguments for subscribers."""
    timers: dict[str, Timer | None] = {}
    """Timers to set, with `due_ms` relative to now; None cancels one."""


class ActorReading(msgspec.Struct, frozen=True):
    """The answer to `read`."""

    state: msgspec.Raw
    program: str
    handled: int
    mailbox: int
    outbox: int
    subscribers: int
    timers: dict[str, _Date]
    log: list[tuple[_Date, str]]


class GroupStatus(msgspec.Struct, frozen=True):
    """The answer to `status`. `copies` are the hosts whose replicas are up to date."""

    program: str
    hosts_version: int
    copies: list[bytes]
    awake: int
    backlog: int
    per_minute: int


dump = msgspec.msgpack.encode


def load[T](data: bytes, kind: type[T]) -> T:
    """Decode a stored record of type `kind`. Raises InvalidSchema if it is damaged."""
    try:
        return msgspec.msgpack.decode(data, type=kind)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise InvalidSchema(f"a damaged record of an actor: {error}") from None
