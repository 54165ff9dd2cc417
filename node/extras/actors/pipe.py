"""The messages between a node and a worker process that runs actors (stateful programs). They are
sent over pipes, each prefixed with its length."""

import msgspec

from protocols.extras.actors.records import ActorRun, Effect, Letter


class _Told(msgspec.Struct, frozen=True, array_like=True, tag=True):
    number: int


class StartTurn(_Told, frozen=True):
    """Tells a worker process to run an actor's program on one message.

    `programs` holds, by id, the code that this run needs and the worker has not been sent yet.
    """

    run: ActorRun
    programs: dict[bytes, bytes]


class TurnEnded(_Told, frozen=True):
    effect: Effect


class ActorCallRequest(_Told, frozen=True):
    """A worker's request that the node call another actor, on behalf of a running method that waits
    for the reply.

    `run` is the number of that method's run.
    """

    run: int
    letter: Letter


class NestedCallReply(_Told, frozen=True):
    is_done: bool
    value: bytes


read_of_node = msgspec.msgpack.Decoder(StartTurn | NestedCallReply).decode
read_of_worker = msgspec.msgpack.Decoder(TurnEnded | ActorCallRequest).decode


def frame(told: StartTurn | TurnEnded | ActorCallRequest | NestedCallReply) -> bytes:
    data = msgspec.msgpack.encode(told)
    return len(data).to_bytes(4) + data


def tell_late(seconds_max: float) -> bytes:
    return b"it ran longer than %g s, which is [limits] wall_s of its host" % seconds_max
