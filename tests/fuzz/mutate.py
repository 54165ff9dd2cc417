"""Changes messages: their bytes, or what they say, signed again by the tests' keys.

A message is taken apart as deep as CBOR goes: statements, certificates and digested payloads become
lists that write themselves anew. So a change passes the checks before those that it is meant for.
"""

import copy
import hashlib
import random
from collections.abc import Sequence
from functools import lru_cache
from typing import Any

from devnet.vectors.fixtures.places import CLIENT, MEMBERS, STRANGER
from identity import cbor, envelope
from identity.envelope import Context
from identity.errors import EconodeError
from node.network.links.framing import FrameViolation, cut_frames
from tests.crdt import logs

KEYS = {key.public: key for key in (*MEMBERS, CLIENT, STRANGER, *logs.KEYS)}
OPENED_BYTES_MAX = 1 << 17
"""Longer messages are changed as bytes alone."""
DEPTH_MAX = 6
ODD: list[Any] = [
    *(0, 1, -1, 255, 1 << 32, (1 << 63) - 1, 1 << 63, -(1 << 63), None, True, False, 1.5),
    *(b"", bytes(16), bytes(31), bytes(32), bytes(128), bytes(5_000), "", "0", "f" * 64, "g"),
    *([], {}, [[]], [None] * 300, {"type": "log_ask"}, *KEYS),
]


class Inner(list[Any]):
    """[value]: bytes that hold CBOR."""

    def write(self, network: bytes) -> Any:
        return cbor.encode(_write(self[0], network)) if self else b""


class Digested(list[Any]):
    """[name, version, payload]: light proofs and results carry their payload's SHA-256."""

    def write(self, network: bytes) -> Any:
        *head, payload = (_write(item, network) for item in self)
        return [*head, hashlib.sha256(payload).digest(), payload]


class Signed(list[Any]):
    """[kind, committee, epoch, signer, payload]: a statement."""

    def write(self, network: bytes) -> Any:
        kind, committee, epoch, signer, payload = (_write(item, network) for item in self)
        signature = _sign(signer, Context(network, committee, epoch, kind), payload)
        protected = cbor.encode({1: -8, 4: signer})
        return [kind, committee, epoch, cbor.encode([protected, {}, payload, signature])]


class Certified(list[Any]):
    """[kind, committee, epoch, payload, signers]: a certificate."""

    def write(self, network: bytes) -> Any:
        kind, committee, epoch, payload, signers = (_write(item, network) for item in self)
        context = Context(network, committee, epoch, kind)
        pairs = [[signer, _sign(signer, context, payload)] for signer in signers]
        return [kind, committee, epoch, payload, pairs]


@lru_cache(4_096)
def _sign(signer: bytes, context: Context, payload: bytes) -> bytes:
    key = KEYS.get(signer)
    return bytes(64) if key is None else envelope.sign(key, context, payload).signature


def _write(value: Any, network: bytes) -> Any:
    if isinstance(value, Inner | Digested | Signed | Certified):
        return value.write(network)
    if isinstance(value, dict):
        return {key: _write(item, network) for key, item in value.items()}
    return [_write(item, network) for item in value] if isinstance(value, list) else value


def _open(value: Any, depth: int = 0) -> Any:
    match value:
        case [str(), bytes(), int(), bytes(cose)] if found := _open_statement(value, cose):
            found[4] = _open(found[4], depth + 1)
            return found
        case [str(), bytes(), int(), bytes(payload), [*pairs]] if pairs and all(
            isinstance(pair, list) and len(pair) == 2 for pair in pairs
        ):
            signers = [signer for signer, _ in pairs]
            return Certified([*value[:3], _open(payload, depth + 1), signers])
        case [str(name), int(version), bytes(digest), bytes(payload)] if len(digest) == 32:
            return Digested([name, version, _open(payload, depth + 1)])
        case dict():
            return {key: _open(item, depth) for key, item in value.items()}
        case list():
            return [_open(item, depth) for item in value]
        case bytes() if value and value[0] >> 5 in (4, 5) and depth < DEPTH_MAX:
            try:
                return Inner([_open(cbor.load(value, OPENED_BYTES_MAX), depth + 1)])
            except EconodeError:
                return value
    return value


def _open_statement(value: list[Any], cose: bytes) -> Signed | None:
    try:
        match cbor.load(cose, OPENED_BYTES_MAX):
            case [bytes(protected), _, bytes(payload), _] if len(protected) == 38:
                return Signed([*value[:3], protected[6:], payload])
    except EconodeError:
        pass
    return None


def list_slots(value: Any) -> list[tuple[Any, Any]]:
    """Every place of a decoded message: (container, key or index)."""
    slots: list[tuple[Any, Any]] = []
    stack = [value]
    while stack:
        here = stack.pop()
        pairs = here.items() if isinstance(here, dict) else enumerate(here)
        for key, child in pairs:
            slots.append((here, key))
            if isinstance(child, dict | list):
                stack.append(child)
    return slots


def mutate_bytes(draw: random.Random, frame: bytes) -> bytes:
    data = bytearray(frame)
    for _ in range(draw.choice([1, 1, 1, 2, 8])):
        at = draw.randrange(len(data) + 1)
        match draw.randrange(5):
            case 0 if at < len(data):
                data[at] ^= 1 << draw.randrange(8)
            case 1 if at < len(data):
                data[at] = draw.randrange(256)
            case 2:
                del data[at : at + draw.randrange(1, 9)]
            case 3:
                data[at:at] = draw.randbytes(draw.randrange(1, 9))
            case 4:
                start = draw.randrange(len(data) + 1)
                data[at:at] = data[start : start + draw.randrange(1, 99)]
    return bytes(data)


def mutate_structure(
    draw: random.Random, frame: bytes, other: bytes, network: bytes = b""
) -> bytes:
    """Change what `frame` says, with parts of `other`; what was signed is signed again, for
    `network`. Bytes that hold no CBOR are changed as such."""
    try:
        value, parts = _open(cbor.load(frame, OPENED_BYTES_MAX)), _list_parts(other)
    except EconodeError:
        return mutate_bytes(draw, frame)
    whole = [value]
    try:
        for _ in range(draw.choice([1, 1, 2, 4])):
            _change(draw, list_slots(whole), parts)
            if not whole:
                return b""
        return cbor.encode(_write(whole[0], network))
    # A part cannot be copied, or stands where it cannot be written or signed.
    except Exception:
        return mutate_bytes(draw, frame)


@lru_cache(512)
def _list_parts(frame: bytes) -> list[tuple[Any, Any]]:
    return list_slots([_open(cbor.load(frame, OPENED_BYTES_MAX))])


def _change(
    draw: random.Random, slots: list[tuple[Any, Any]], others: list[tuple[Any, Any]]
) -> None:
    container, key = draw.choice(slots)
    match draw.randrange(6):
        case 0 | 1:
            container[key] = copy.deepcopy(draw.choice(ODD))
        case 2:
            source, at = draw.choice(others)
            container[key] = copy.deepcopy(source[at])
        case 3 if isinstance(container, list):
            count = draw.choice([1, 2, 70, 300])
            container[key:key] = [copy.deepcopy(container[key]) for _ in range(count)]
        case 4 if len(slots) > 1:
            del container[key]
        case _ if isinstance(container[key], int):
            container[key] += draw.choice([-1, 1])


def mutate_stream(draw: random.Random, stream: bytes, other: bytes, network: bytes) -> bytes:
    """Change one frame of a stream of frames, or their order."""
    try:
        frames, others = (cut_frames(each)[0] for each in (stream, other))
    except FrameViolation:
        return mutate_bytes(draw, stream)
    if not (frames and others):
        return other
    at = draw.randrange(len(frames))
    match draw.randrange(8):
        case 0:
            frames.insert(at, draw.choice(others))
        case 1 if len(frames) > 1:
            frames.append(frames.pop(at))
        case 2 if len(frames) > 1:
            del frames[at]
        case 3:
            frames[at] = mutate_bytes(draw, frames[at])
        case _:
            frames[at] = mutate_structure(draw, frames[at], draw.choice(others), network)
    return join_frames(frames)


def join_frames(frames: Sequence[bytes]) -> bytes:
    """Frames as they travel on a stream, and stand in the kept corpus."""
    return b"".join(len(frame).to_bytes(4) + frame for frame in frames if frame)
