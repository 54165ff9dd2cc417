"""Encodes the results of a pack (a task with many inputs), and computes the digest and Merkle root
that a seller commits to.
"""

import hashlib
from collections.abc import Sequence

from econode.formats.pack_format import ItemResult, encode_results, make_leaf
from protocols.agents.findings import HeldOutput
from protocols.ledger.task_rules.packs import summarize_leaves


def list_leaves(items: Sequence[bytes], results: Sequence[ItemResult]) -> list[bytes]:
    """The leaves of the Merkle tree over a pack's results, in the order of the items."""
    return [make_leaf(item, result) for item, result in zip(items, results, strict=True)]


def encode_pack_output(
    items: Sequence[bytes], results: Sequence[ItemResult]
) -> tuple[bytes, HeldOutput]:
    """The bytes of a pack's result, and their digest and root."""
    data = encode_results(results)
    root = summarize_leaves(list_leaves(items, results))
    return data, HeldOutput(hashlib.sha256(data).digest(), len(data), root)
