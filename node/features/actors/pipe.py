"""Messages between a node and an actor worker, sent as frames over the worker's pipes."""

import msgspec

from protocols.actors.records import Effect, Letter, Run


class _Told(msgspec.Struct, frozen=True, array_like=True, tag=True):
    number: int


class Start(_Told, frozen=True):
    """Tells the worker to start a run. `programs` are those that the run needs and the worker
    lacks."""

    run: Run
    programs: dict[bytes, bytes]


class Ended(_Told, frozen=True):
    effect: Effect


class Ask(_Told, frozen=True):
    """A call to another actor, made by the run `run`, which waits for the reply."""

    run: int
    letter: Letter


class Reply(_Told, frozen=True):
    is_done: bool
    value: bytes


read_of_node = msgspec.msgpack.Decoder(Start | Reply).decode
read_of_worker = msgspec.msgpack.Decoder(Ended | Ask).decode


def frame(told: Start | Ended | Ask | Reply) -> bytes:
    data = msgspec.msgpack.encode(told)
    return len(data).to_bytes(4) + data


def tell_late(seconds_max: float) -> bytes:
    return b"it ran longer than %g s, which is [limits] wall_s of its host" % seconds_max
