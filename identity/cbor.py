"""Deterministic CBOR (RFC 8949 section 4.2.1): an encoder and a strict decoder.

Maps have text keys only. For such keys, the length-first order that cbor2 uses with
`canonical=True` equals the bytewise order that section 4.2.1 requires. Decoding refuses every
encoding that is not deterministic (long-form integers, indefinite lengths, unsorted or duplicate
keys, trailing bytes) by encoding the value again and comparing, and every type that this protocol
never uses (tags, floats, bignums, undefined).
"""

import io
from collections.abc import Collection, Iterable
from typing import Any

import cbor2

from identity.errors import BrokenCbor, InvalidCbor

DEPTH_MAX = 16
# Tags that cbor2 would turn into dates, regular expressions, big numbers or shared references
# while it reads; each is refused before its content is built.
_KNOWN_TAGS = (
    *(0, 1, 2, 3, 4, 5, 25, 28, 29, 30, 35, 36, 37, 52, 54, 100, 256, 258, 260, 261, 1004),
    *(43000, 55799),
)
ITEMS_MAX = 1 << 17
"""The most CBOR items (arrays, maps, keys and other values) in a message from a peer. This is twice
as many as any honest message holds.
"""
_LEAF_TYPES = frozenset((bytes, str, bool, type(None)))
INT_MIN = -(1 << 63)
INT_MAX = (1 << 63) - 1
USUAL_UINT = rb"([\0-\x17]|\x18[\x18-\xff]|\x19[^\0].|\x1a(?!\0\0).{4}|\x1b(?!\0{4})[\0-\x7f].{7})"
"""A regular expression's group for an integer from 0 to INT_MAX in its shortest encoding."""
_SMALL_UINTS = tuple(bytes([n] if n < 24 else [0x18, n]) for n in range(256))
_SHORT_BYTES_HEADS = tuple(bytes([0x40 | n] if n < 24 else [0x58, n]) for n in range(256))


def read_usual_uint(item: bytes) -> int:
    """Decode an integer that USUAL_UINT matched."""
    return int.from_bytes(item[1:] or item)


def _refuse_tag(*_: Any) -> Any:
    raise cbor2.CBORDecodeError("tags are not allowed")


_REFUSE_TAGS = dict.fromkeys(_KNOWN_TAGS, _refuse_tag)
_REFUSE_TAGS_WIDE = {tag: _refuse_tag for tag in _KNOWN_TAGS if tag != 2}
"""Like `_REFUSE_TAGS`, but allows tag 2: a positive integer beyond 64 bits."""


def encode(value: Any) -> bytes:
    """The one deterministic encoding of `value`."""
    return cbor2.dumps(value, canonical=True)


def encode_ordered(value: Any) -> bytes:
    """Like `encode`, but three times as fast. The keys of all maps in `value` must already be in
    deterministic order.
    """
    return cbor2.dumps(value)


def encode_uint(value: int) -> bytes:
    """`encode` for an integer, several times faster from 0 to INT_MAX."""
    if 0 <= value < 256:
        return _SMALL_UINTS[value]
    if not 0 <= value <= INT_MAX:
        return encode(value)
    if value < 1 << 16:
        return b"\x19" + value.to_bytes(2)
    if value < 1 << 32:
        return b"\x1a" + value.to_bytes(4)
    return b"\x1b" + value.to_bytes(8)


def encode_bytes(value: bytes) -> bytes:
    """`encode` for a byte string, several times faster below 64 KiB."""
    if (size := len(value)) < 256:
        return _SHORT_BYTES_HEADS[size] + value
    if size < 1 << 16:
        return b"\x59" + size.to_bytes(2) + value
    return encode(value)


def order_keys(keys: Iterable[str]) -> list[str]:
    """Map keys in the order of section 4.2.1."""
    return sorted(keys, key=lambda key: (len(key.encode()), key.encode()))


def put_in_order(value: Any) -> Any:
    """`value` with all its map keys in order."""
    if isinstance(value, dict):
        return {key: put_in_order(value[key]) for key in order_keys(value)}
    if isinstance(value, list | tuple):
        return [put_in_order(item) for item in value]
    return value


def decode(data: bytes, *, size_max: int) -> Any:
    """The value of `data`, which must be its deterministic encoding.

    Raises InvalidCbor when `data` is longer than `size_max` bytes, not well-formed, or not
    the deterministic encoding. The size is checked before anything is allocated.
    """
    value = load(data, size_max)
    check_spelling(value, data)
    return value


def check_spelling(value: Any, data: bytes) -> None:
    """Raise InvalidCbor unless `data`, loaded as `value`, is its deterministic encoding."""
    _check_allowed_types(value, is_ordered=True)
    if encode_ordered(value) != data:
        raise InvalidCbor("not the deterministic encoding (RFC 8949 section 4.2.1)")


def decode_wide(data: bytes, *, size_max: int, keys: Collection[str] | None = None) -> Any:
    """Like `decode`, but allow integers of any size: anywhere, or only under the map's `keys`."""
    value = load(data, size_max, _REFUSE_TAGS_WIDE)
    _check_allowed_types(value, is_ordered=True, is_wide=True)
    if keys is not None and isinstance(value, dict):
        others = {key: item for key, item in value.items() if key not in keys}
        _check_allowed_types(others, is_ordered=True)
    if encode_ordered(value) != data:
        raise InvalidCbor("not the deterministic encoding (RFC 8949 section 4.2.1)")
    return value


def _check_allowed_types(value: Any, *, is_ordered: bool, is_wide: bool = False) -> None:  # noqa: C901 (one branch for each type)
    kind = type(value)
    if kind is bytes or kind is str or kind is bool or value is None:
        return
    if kind is int:
        if not (is_wide or INT_MIN <= value <= INT_MAX):
            raise InvalidCbor("an integer beyond 64 bits")
    elif kind is list:
        if len(value) > 16:  # check a long list in bulk, which is faster
            kinds = set(map(type, value))
            if kinds <= _LEAF_TYPES:
                return
            if kinds == {int} and min(value) >= INT_MIN and max(value) <= INT_MAX:
                return
        for item in value:
            if (kind := type(item)) not in _LEAF_TYPES and not (
                kind is int and 0 <= item <= INT_MAX
            ):
                _check_allowed_types(item, is_ordered=is_ordered, is_wide=is_wide)
    elif kind is dict:
        last = (-1, b"")
        for key, item in value.items():
            if type(key) is not str:
                raise InvalidCbor("a map key that is not text")
            if is_ordered:
                encoded = key.encode()
                order = (len(encoded), encoded)
                if order <= last:
                    raise InvalidCbor("map keys out of order (RFC 8949 section 4.2.1)")
                last = order
            if (kind := type(item)) not in _LEAF_TYPES and not (
                kind is int and 0 <= item <= INT_MAX
            ):
                _check_allowed_types(item, is_ordered=is_ordered, is_wide=is_wide)
    else:
        raise InvalidCbor(f"a value of kind {kind.__name__} is not allowed")


def decode_hop(data: bytes, *, size_max: int) -> Any:
    """Decode a peer (hop) message: with the limits of `decode`, but in any well-formed encoding.

    Such messages are authenticated by their connection, and are never signed, hashed or stored, so
    they need not be deterministic. Raises InvalidCbor.
    """
    if len(data) <= size_max and has_more_items(data, ITEMS_MAX):
        raise BrokenCbor(f"more than {ITEMS_MAX} items")
    value = load(data, size_max)
    _check_allowed_types(value, is_ordered=False)
    return value


def _compute_item_size(head: int) -> int:
    """The number of bytes from the first byte `head` of a CBOR item to the start of the next item.
    Returns 0 for a string whose length is in the following bytes.
    """
    major = head >> 5
    additional_info = head & 31
    if major in (2, 3):  # a byte string or a text string
        return 1 + additional_info if additional_info < 24 else 0
    argument_bytes = 1 << (additional_info - 24) if 24 <= additional_info < 28 else 0
    return 1 + argument_bytes


_ITEM_SIZES = tuple(map(_compute_item_size, range(256)))


def has_more_items(data: bytes, items_max: int) -> bool:
    """Whether `data` holds more than `items_max` arrays, maps, keys and other values.

    The bytes are only scanned, so that hostile data can be refused before it is decoded. Decoding
    could take 70 bytes of memory for each byte.
    """
    if len(data) <= items_max:
        return False
    offset = 0
    end = len(data)
    sizes = _ITEM_SIZES
    try:
        for safe_offset in range(end - items_max, end + 1):
            if offset >= safe_offset:  # too few bytes are left to exceed the limit
                return False
            head = data[offset]
            if head == 0x59:  # long messages are mostly byte strings of these two kinds
                offset += 3 + (data[offset + 1] << 8 | data[offset + 2])
            elif head == 0x58:
                offset += 2 + data[offset + 1]
            elif sizes[head]:
                offset += sizes[head]
            else:  # a string whose length is in the next 1, 2, 4 or 8 bytes
                start = offset + 1 + (1 << (head & 3))
                offset = start + int.from_bytes(data[offset + 1 : start])
    except IndexError:
        return False  # the decoder will find that it ends too early
    return True


def load(data: bytes, size_max: int, refuse_tags: dict[int, Any] = _REFUSE_TAGS) -> Any:
    """Decode any well-formed CBOR without tags, deterministic or not. Raises InvalidCbor."""
    if len(data) > size_max:
        raise InvalidCbor(f"{len(data)} bytes, at most {size_max} are allowed here")
    stream = io.BytesIO(data)
    try:
        value = cbor2.CBORDecoder(
            stream,
            max_depth=DEPTH_MAX,
            allow_indefinite=False,
            allow_duplicate_keys=False,
            strict_hashable_types=True,
            semantic_decoders=refuse_tags,
        ).decode()
    except (cbor2.CBORError, ValueError, OverflowError) as error:
        raise BrokenCbor(f"not well-formed: {error}") from error
    # The decoder leaves the stream at the end of the value, so trailing bytes can be detected.
    # `cbor2.loads` would silently ignore them.
    if stream.tell() != len(data):
        raise InvalidCbor(f"{len(data) - stream.tell()} bytes after the value")
    return value
