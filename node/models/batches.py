"""Splits a large request for embeddings into several calls, each within the price and the size that
one call may have, and joins their answers."""

from collections.abc import Iterator, Sequence

import msgspec

from node.calls.exchanges import BilledCall
from node.calls.orders import CallReceipt
from node.models.answers import decode_fields
from node.problem import Problem

BATCH_BYTES_MAX = 900_000
"""The size limit of one batch. At the default price, a call of this size stays below the owner's
limit for one call (`[calls] credits_max`), even if every byte is a token.
"""
BATCH_TEXTS_MAX = 2_048
ANSWER_BYTES_MAX = 1 << 30


class _Vector(msgspec.Struct):
    index: int
    embedding: msgspec.Raw
    object: str = "embedding"


class _Vectors(msgspec.Struct, frozen=True):
    data: list[_Vector]


def split_texts(body: bytes) -> list[tuple[int, bytes]]:
    """Split a valid request into one request per batch, each with the index of its first text."""
    if len(body) <= BATCH_BYTES_MAX:
        return [(0, body)]
    fields = decode_fields(body)
    try:
        texts = msgspec.json.decode(fields.get("input", b""), type=list[msgspec.Raw])
    except ValueError, RecursionError:  # the input is a single text
        return [(0, body)]
    has_large_other_fields = len(body) - len(fields["input"]) > BATCH_BYTES_MAX // 10
    # A list of numbers is a single input, given as token ids.
    is_list_of_inputs = bool(texts) and bytes(texts[0]).startswith((b'"', b"["))
    if has_large_other_fields or not is_list_of_inputs:
        return [(0, body)]
    return [
        (first_index, msgspec.json.encode(fields | {"input": part}))
        for first_index, part in _group(texts)
    ]


def _group(texts: list[msgspec.Raw]) -> Iterator[tuple[int, list[msgspec.Raw]]]:
    first = size = 0
    for index, text in enumerate(texts):
        is_full = size + len(text) > BATCH_BYTES_MAX or index - first >= BATCH_TEXTS_MAX
        if is_full and index > first:
            yield first, texts[first:index]
            first = index
            size = 0
        size += len(text) + 1
    yield first, texts[first:]


def join_vectors(parts: Sequence[tuple[int, CallReceipt]]) -> CallReceipt:
    """Join the answers to the batches of `split_texts` into one receipt. Raises Problem."""
    vectors: list[_Vector] = []
    try:
        for first, receipt in parts:
            for vector in msgspec.json.decode(receipt.pieces[0], type=_Vectors).data:
                vector.index += first
                vectors.append(vector)
    except (ValueError, RecursionError) as error:
        detail = f"the seller's answer has no embeddings: {error}"
        raise Problem("seller-failed", detail, status=502) from None
    bills = [receipt.paid for _, receipt in parts]
    _, last = parts[-1]
    paid = BilledCall(sum(bill.price for bill in bills), sum(bill.inputs for bill in bills), 0)
    fields = decode_fields(last.pieces[0])
    return CallReceipt(last.seller, paid, [msgspec.json.encode(fields | {"data": vectors})])
