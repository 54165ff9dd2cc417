"""Turns the results of a pack's items into what an agent seals and opens."""

import hashlib
from collections.abc import Sequence

from crdt.facts.tasks import PackRoot
from crdt.log import compute_root
from econode.pack_format import LEFT_OUT, ItemResult, encode_results, make_leaf
from protocols.agents.plan import Output


def list_leaves(items: Sequence[bytes], results: Sequence[ItemResult]) -> list[bytes]:
    """The leaves of the Merkle tree over a pack's results, in the order of the items."""
    return [make_leaf(item, result) for item, result in zip(items, results, strict=True)]


def finish_pack(items: Sequence[bytes], results: Sequence[ItemResult]) -> tuple[bytes, Output]:
    """The bytes of a pack's result, and their digest and root."""
    data = encode_results(results)
    left_out = sum(status == LEFT_OUT for status, _ in results)
    root = PackRoot(compute_root(list_leaves(items, results)), left_out)
    return data, Output(hashlib.sha256(data).digest(), len(data), root)
