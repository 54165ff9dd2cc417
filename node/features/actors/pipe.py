"""What a node and a worker of actors tell each other, in frames on the worker's pipes."""

import msgspec

from protocols.actors.records import Effect, Letter, Run


class _Told(msgspec.Struct, frozen=True, array_like=True, tag=True):
    number: int


class Start(_Told, frozen=True):
    """`programs`: those that the run needs and the worker has not got yet."""

    run: Run
    programs: dict[bytes, bytes]


class Ended(_Told, frozen=True):
    effect: Effect


class Ask(_Told, frozen=True):
    """The run `run` calls another actor, and waits."""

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
