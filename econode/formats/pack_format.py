"""The bytes of a pack, which is one task that holds many inputs (items), and of its result.

A pack is `INPUT_LABEL`, the number of items, the size of each, and the items. A result is
`RESULT_LABEL`, the number of items, a status byte for each, the size of each payload, and the
payloads. Numbers are 32 bits, big-endian. The module needs only the standard library.
"""

import hashlib
import struct
from collections.abc import Sequence
from itertools import accumulate, pairwise

INPUT_LABEL = b"econode/pack/1\n\0"
RESULT_LABEL = b"econode/done/1\n\0"
PACK_ITEMS_MAX = 16_384
"""The most items in one pack."""
PACK_ITEMS_MIN, PACK_BYTES_MAX = 4, 4 << 20
"""A buyer makes no pack of fewer than `PACK_ITEMS_MIN` inputs, and keeps a pack's input and
expected output within `PACK_BYTES_MAX`."""

OUTPUT, REJECTED, LEFT_OUT = range(3)
"""The status of an item in a result. With `OUTPUT` its payload is the output, and with `REJECTED`
the code that says why its input was rejected. `LEFT_OUT` means that the seller gave no result for
the item; its payload is empty, and it is not paid for."""

ItemResult = tuple[int, bytes]
"""The status and the payload of one item in a pack's result."""

_NUMBER_BYTES = 4
_HEAD_BYTES = len(INPUT_LABEL) + _NUMBER_BYTES


class InvalidPack(ValueError):
    """Raised for bytes that are not a pack of task inputs, or not the result of such a pack."""


def encode_items(items: Sequence[bytes]) -> bytes:
    """Join the inputs of several runs into a pack, which is the input of one task."""
    return b"".join([INPUT_LABEL, len(items).to_bytes(_NUMBER_BYTES), _encode_sizes(items), *items])


def decode_items(data: bytes, count: int) -> list[bytes]:
    """Split a pack into its `count` inputs. Raises InvalidPack."""
    _check_head(data, INPUT_LABEL, count)
    return _split(data, _HEAD_BYTES, count)


def encode_results(results: Sequence[ItemResult]) -> bytes:
    """Join the results of a pack's items into the output of the pack's task."""
    return b"".join(encode_result_parts(results))


def encode_result_parts(results: Sequence[ItemResult]) -> list[bytes]:
    """Return the bytes of `encode_results` as a list, without joining them: the head, and then each
    payload."""
    statuses = bytes(status for status, _ in results)
    payloads = [payload for _, payload in results]
    count = len(results).to_bytes(_NUMBER_BYTES)
    return [b"".join([RESULT_LABEL, count, statuses, _encode_sizes(payloads)]), *payloads]


def decode_results(data: bytes, count: int) -> list[ItemResult]:
    """Split the output of a pack's task into the results of its `count` items. Raises
    InvalidPack."""
    _check_head(data, RESULT_LABEL, count)
    payloads = _split(data, _HEAD_BYTES + count, count)
    results = list(zip(data[_HEAD_BYTES : _HEAD_BYTES + count], payloads, strict=True))
    for number, (status, payload) in enumerate(results):
        if status > LEFT_OUT or (status == LEFT_OUT and payload):
            raise InvalidPack(f"item {number} has the status {status} with {len(payload)} bytes")
    return results


def read_statuses(start: bytes, count: int) -> bytes:
    """Read the statuses of a result's `count` items from its first bytes. Raises InvalidPack."""
    _check_head(start, RESULT_LABEL, count)
    return start[_HEAD_BYTES : _HEAD_BYTES + count]


def make_leaf(item: bytes, result: ItemResult) -> bytes:
    """Make the 65 bytes that stand for one item in the Merkle tree of a pack's result: the status,
    the SHA-256 of the input, and the SHA-256 of the payload."""
    status, payload = result
    return status.to_bytes() + hashlib.sha256(item).digest() + hashlib.sha256(payload).digest()


def compute_item_bytes(pack_bytes: int, count: int) -> int:
    """Compute the mean size of the inputs in a pack of `pack_bytes` bytes, rounded up. A task with
    one input is no pack."""
    if count == 1:
        return pack_bytes
    body_bytes = pack_bytes - _HEAD_BYTES
    mean_rounded_up = -(-body_bytes // count)
    return max(0, mean_rounded_up - _NUMBER_BYTES)


def count_result_overhead(count: int) -> int:
    """Count the bytes that the result of a pack of `count` items has beside their payloads."""
    return _HEAD_BYTES + count * (1 + _NUMBER_BYTES)


def compute_price_share(price: int, count: int, number: int) -> int:
    """Compute the share of one item, by its `number`, in the price of a pack of `count` items. The
    shares add up to the price."""
    return price * (number + 1) // count - price * number // count


def _encode_sizes(parts: Sequence[bytes]) -> bytes:
    return struct.pack(f">{len(parts)}I", *map(len, parts))


def _check_head(data: bytes, label: bytes, count: int) -> None:
    if (first := bytes(data[: len(label)])) != label:
        raise InvalidPack(f"expected the label {label!r} first, got {first!r}")
    stated_count = int.from_bytes(data[len(label) : _HEAD_BYTES])
    if stated_count != count or not 1 <= count <= PACK_ITEMS_MAX:
        raise InvalidPack(f"expected {count} items, from 1 to {PACK_ITEMS_MAX}, got {stated_count}")


def _split(data: bytes, offset: int, count: int) -> list[bytes]:
    payload_start = offset + count * _NUMBER_BYTES
    if len(data) < payload_start:
        raise InvalidPack(
            f"expected at least {payload_start} bytes for {count} items, got {len(data)}"
        )
    ends = list(accumulate(struct.unpack_from(f">{count}I", data, offset), initial=payload_start))
    if ends[-1] != len(data):
        raise InvalidPack(f"expected {ends[-1]} bytes by the items' sizes, got {len(data)}")
    return [data[start:end] for start, end in pairwise(ends)]
