"""Portable signed statements: COSE_Sign1 (RFC 9052, EdDSA) over deterministic CBOR.

A statement travels as the CBOR array [kind, committee, epoch, cose]. The first three are its
context: the type of statement, the committee (a group of nodes that keeps a ledger), and the period
of that committee's membership. The signature covers them through external_aad, together with the
domain, the protocol's major version and the network id. So a statement cannot be replayed in
another context or network. The signer's key is the key id (`kid`) in the protected header, which is
signed too.

    protected    = << {1: -8, 4: public key} >>
    external_aad = << ["econode", major, network, committee, epoch, kind] >>
    cose         = << [protected, {}, payload, signature] >>      (untagged COSE_Sign1)
"""

import re
from dataclasses import dataclass
from functools import lru_cache

from identity import cbor, keys
from identity.errors import InvalidCbor, InvalidSignature

DOMAIN = "econode"
MAJOR = 1
COMMITTEE_ID_BYTES = 16
STATEMENT_OVERHEAD_BYTES = 256

_PROTECTED_PREFIX = bytes.fromhex("a20127045820")  # {1: -8, 4: h'...32 bytes'}
_PROTECTED_BYTES = len(_PROTECTED_PREFIX) + keys.PUBLIC_KEY_BYTES

# Fixed pieces of a statement's encoding (RFC 8949 section 3), so that it can be written and parsed
# without a CBOR library.
_BYTES_MAJOR_TYPE = 2
_NO_HEADERS = b"\xa0"
_SIGNATURE_HEAD = b"\x58\x40"
_SIGNATURE_ITEM_BYTES = len(_SIGNATURE_HEAD) + keys.SIGNATURE_BYTES
_PROTECTED_HEAD = bytes((0x58, _PROTECTED_BYTES))
_COSE_PREFIX = b"\x84" + _PROTECTED_HEAD + _PROTECTED_PREFIX
_SIGNATURE1 = b"\x84\x6aSignature1" + _PROTECTED_HEAD
_LONG_BYTES = rb"\x58[\x18-\xff]|\x59[^\0].|\x5a(?!\0\0).{4}"
_CANONICAL_PREFIX = re.compile(
    rb"\x84([\x60-\x77]|\x78[\x18-\xff])([a-z_]*)\x50(.{16})%b(%b)%b(.{32})\xa0([\x40-\x57]|%b)"
    % (cbor.USUAL_UINT, _LONG_BYTES, re.escape(_COSE_PREFIX), _LONG_BYTES),
    re.DOTALL,
)
"""Matches a statement up to its payload, if all CBOR heads have their shortest form."""
PLACES_CACHED_MAX = 256
"""The number of encoded contexts that are cached. A node uses only a few, again and again."""


@dataclass(frozen=True, slots=True)
class Context:
    """The context in which a statement is valid. It is signed together with the payload."""

    network: bytes
    committee: bytes
    epoch: int
    kind: str

    def encode(self) -> bytes:
        return _encode_context(DOMAIN, MAJOR, self.network, self.committee, self.epoch, self.kind)


@dataclass(frozen=True, slots=True)
class Statement:
    """A signed statement, parsed into its parts. Its signature has NOT been verified: call `check`.

    `data` is the whole encoding, which is the form in which a statement is stored, forwarded and
    compared.
    """

    kind: str
    committee: bytes
    epoch: int
    signer: bytes
    payload: bytes
    signature: bytes
    data: bytes

    def check(self, network: bytes) -> None:
        """Raise InvalidSignature unless `signer` signed it for this context in `network`."""
        external_aad = _encode_context(
            DOMAIN, MAJOR, network, self.committee, self.epoch, self.kind
        )
        keys.verify(
            self.signer, _to_be_signed(external_aad, self.signer, self.payload), self.signature
        )


def sign(key: keys.PrivateKey, context: Context, payload: bytes) -> Statement:
    """Sign `payload` for `context`."""
    signature = key.sign(_to_be_signed(context.encode(), key.public, payload))
    return rebuild(context, key.public, payload, signature)


def parse(data: bytes, *, size_max: int) -> Statement:
    """Take a statement apart without checking its signature (call `Statement.check`).

    Raises InvalidCbor or InvalidSignature when the bytes are not of the form above.
    """
    if len(data) <= size_max and (statement := _parse_fast(data)) is not None:
        return statement
    return _parse_any(data, size_max)


def _parse_fast(data: bytes) -> Statement | None:
    """Parse the bytes that `sign` writes, in a fifth of `_parse_any`'s time; None for all others.

    Every CBOR head must be the shortest and the lengths must end exactly where `data` ends, so only
    the deterministic encoding is accepted.
    """
    match = _CANONICAL_PREFIX.match(data)
    if match is None:
        return None
    kind_head, kind, committee, epoch, cose_head, signer, payload_head = match.groups()
    end = len(data) - _SIGNATURE_ITEM_BYTES
    payload = data[match.end() : end]
    cose_start = match.end(5)  # the group of `cose_head`
    if (
        _read_size(kind_head) != len(kind)
        or _read_size(cose_head) != len(data) - cose_start
        or _read_size(payload_head) != end - match.end()
        or data[end : end + 2] != _SIGNATURE_HEAD
    ):
        return None
    epoch = cbor.read_usual_uint(epoch)
    return Statement(kind.decode(), committee, epoch, signer, payload, data[end + 2 :], data)


def _read_size(head: bytes) -> int:
    """The length in a CBOR string's head: in the bytes after the first, or in its low five bits."""
    return int.from_bytes(head[1:]) or head[0] & 31


ITEMS_EXPLAINED_MAX = 64
"""A statement has five CBOR items. Data with more than this is refused before it is decoded."""


def _parse_any(data: bytes, size_max: int) -> Statement:
    """The slow parser: accepts only the deterministic encoding, and says why it refuses others."""
    if len(data) <= size_max and cbor.has_more_items(data, ITEMS_EXPLAINED_MAX):
        raise InvalidCbor("a statement is [kind, committee, epoch, COSE_Sign1]")
    match cbor.decode(data, size_max=size_max):
        case [str(kind), bytes(committee), int(epoch), bytes(cose)]:
            pass
        case _:
            raise InvalidCbor("a statement is [kind, committee, epoch, COSE_Sign1]")
    if len(committee) != COMMITTEE_ID_BYTES or isinstance(epoch, bool) or epoch < 0:
        raise InvalidCbor("a committee id has 16 bytes and an epoch is not negative")
    if cbor.has_more_items(cose, ITEMS_EXPLAINED_MAX):
        raise InvalidSignature("not [protected, {}, payload, signature]")
    match cbor.decode(cose, size_max=size_max):
        case [bytes(protected), {**header}, bytes(payload), bytes(signature)] if not header:
            pass
        case _:
            raise InvalidSignature("not [protected, {}, payload, signature]")
    if len(protected) != _PROTECTED_BYTES or not protected.startswith(_PROTECTED_PREFIX):
        raise InvalidSignature("the protected header is not {alg: EdDSA, kid: 32-byte key}")
    if len(signature) != keys.SIGNATURE_BYTES:
        raise InvalidSignature(f"a signature has {keys.SIGNATURE_BYTES} bytes")
    signer = protected[len(_PROTECTED_PREFIX) :]
    return Statement(kind, committee, epoch, signer, payload, signature, data)


def _to_be_signed(external_aad: bytes, signer: bytes, payload: bytes) -> bytes:
    parts = (
        _SIGNATURE1,
        _PROTECTED_PREFIX,
        signer,
        _encode_bytes(external_aad),
        _encode_bytes(payload),
    )
    return b"".join(parts)


def rebuild(context: Context, signer: bytes, payload: bytes, signature: bytes) -> Statement:
    """Assemble a statement from its parts, which a certificate stores separately. The signature is
    not verified.
    """
    if len(signer) != keys.PUBLIC_KEY_BYTES or len(signature) != keys.SIGNATURE_BYTES:
        raise InvalidSignature("a key has 32 bytes and a signature 64")
    parts = (_COSE_PREFIX, signer, _NO_HEADERS, _encode_bytes(payload), _SIGNATURE_HEAD, signature)
    start = _encode_start(context.kind, context.committee, context.epoch)
    data = start + _encode_bytes(b"".join(parts))
    return Statement(
        context.kind, context.committee, context.epoch, signer, payload, signature, data
    )


@lru_cache(PLACES_CACHED_MAX)
def _encode_context(
    domain: str, major: int, network: bytes, committee: bytes, epoch: int, kind: str
) -> bytes:
    return cbor.encode([domain, major, network, committee, epoch, kind])


@lru_cache(PLACES_CACHED_MAX)
def _encode_start(kind: str, committee: bytes, epoch: int) -> bytes:
    """Encode the start of a statement: the bytes before its COSE_Sign1 structure."""
    return cbor.encode([kind, committee, epoch, b""])[:-1]


def _encode_bytes(data: bytes) -> bytes:
    """`data` as a CBOR byte string."""
    size = len(data)
    if size < 24:
        return bytes((_BYTES_MAJOR_TYPE << 5 | size,)) + data
    if size < 1 << 8:
        return bytes((0x58, size)) + data
    if size < 1 << 16:
        return b"\x59" + size.to_bytes(2) + data
    return b"\x5a" + size.to_bytes(4) + data
