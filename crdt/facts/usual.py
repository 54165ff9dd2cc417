"""A fast CBOR encoder for `Paid`, the ledger's record of a payment.

With the general encoder, encoding payments would take a seventh of the CPU time of a busy node. A
move is one transfer of credits within the record.

The bytes are those of `identity.schema.encode`; `tests/crdt/test_usual.py` compares the two.
"""

from typing import get_args

from crdt.facts.accounts import Paid
from crdt.moves import Bucket, Move
from identity import cbor, schema
from identity.cbor import encode_bytes, encode_uint

_ENCODED_BUCKETS = {name: cbor.encode(name) for name in get_args(Bucket)}
_PAID_TEMPLATE = b"\xa5\x62to%b\x64kind\x64paid\x65moves\x82%b%b\x66amount%b\x67account%b"
"""A template of the encoded payment: a CBOR map with its five keys in deterministic order, and an
array of two moves.
"""


def encode_paid(fact: Paid) -> bytes:
    """The deterministic CBOR of a payment. The usual one has two moves: the fee and the amount."""
    if len(fact.moves) != 2:
        return schema.encode(fact)
    fee, paid = fact.moves
    return _PAID_TEMPLATE % (
        encode_bytes(fact.to),
        _encode_move(fee),
        _encode_move(paid),
        encode_uint(fact.amount),
        encode_bytes(fact.account),
    )


def _encode_move(move: Move) -> bytes:
    """Encode a move as a CBOR array of five elements, whose header is 0x85."""
    return b"\x85%b%b%b%b%b" % (
        encode_bytes(move.source),
        _ENCODED_BUCKETS[move.source_bucket],
        encode_bytes(move.target),
        _ENCODED_BUCKETS[move.target_bucket],
        encode_uint(move.amount),
    )
