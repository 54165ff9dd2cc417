"""Commit and reveal: the hashes (seals) that commit to bids, results, reports and scores, and the
rule for closing a phase although somebody is silent.

A commitment covers the bidder's key, so nobody can copy a seal, and the network, committee, task
and round, so nobody can replay one.
"""

import hashlib
from collections.abc import Collection, Mapping, Sequence

from crdt.facts.tasks import PackRoot
from identity import cbor


def compute_bid_commitment(
    network: bytes,
    committee: bytes,
    task: bytes,
    round: int,
    bidder: bytes,
    price: int,
    salt: bytes,
) -> bytes:
    """The seal of a bid; `salt` is 32 secret bytes."""
    content = ["econode/bid", network, committee, task, round, bidder, price, salt]
    return hashlib.sha256(cbor.encode(content)).digest()


def compute_auction_commitment(
    network: bytes,
    committee: bytes,
    auction: bytes,
    bidder: bytes,
    bundles: Sequence[tuple[bytes, int]],
    salt: bytes,
) -> bytes:
    """The seal of a bid in a general auction: (lots, price) of each bundle, in the order in which
    they will be opened."""
    priced = [[lots, price] for lots, price in bundles]
    content = ["econode/auction-bid", network, committee, auction, bidder, priced, salt]
    return hashlib.sha256(cbor.encode(content)).digest()


def compute_work_commitment(
    network: bytes,
    committee: bytes,
    task: bytes,
    round: int,
    party: bytes,
    output: bytes,
    output_bytes: int,
    salt: bytes,
) -> bytes:
    """The seal of a result: the SHA-256 `output` and the size of the bytes that `party` holds."""
    content = ["econode/work", network, committee, task, round, party, output, output_bytes, salt]
    return hashlib.sha256(cbor.encode(content)).digest()


def compute_rejection_digest(code: str) -> bytes:
    """The digest that is sealed, with size 0, instead of a result when the input was rejected."""
    return hashlib.sha256(encode_rejection(code)).digest()


def encode_rejection(code: str) -> bytes:
    """The bytes whose SHA-256 is a rejection's digest."""
    return cbor.encode(["econode/rejection", code])


def compute_pack_digest(output: bytes, pack: PackRoot) -> bytes:
    """The digest that is sealed instead of `output` for a pack (a task with many inputs). It also
    covers the Merkle root over the pack's individual results.
    """
    content = ["econode/pack", output, pack.root, pack.left_out]
    if pack.gaps:
        content.append(pack.gaps)
    return hashlib.sha256(cbor.encode(content)).digest()


def compute_report_commitment(
    network: bytes,
    committee: bytes,
    variable: bytes,
    round: int,
    member: bytes,
    objective_ppm: int,
    salt: bytes,
) -> bytes:
    """The seal of a member's measurement for a variable (a shared setting whose value is chosen by
    auction), in one round.
    """
    content = ["econode/report", network, committee, variable, round, member, objective_ppm, salt]
    return hashlib.sha256(cbor.encode(content)).digest()


def compute_score_commitment(
    network: bytes, committee: bytes, task: bytes, round: int, judge: bytes, score: int, salt: bytes
) -> bytes:
    """The seal of a judge's score."""
    content = ["econode/score", network, committee, task, round, judge, score, salt]
    return hashlib.sha256(cbor.encode(content)).digest()


def compute_draw(seed: bytes, subject: bytes, key: bytes) -> bytes:
    """Priority of `key` under a seed fixed after everybody committed; the least comes first."""
    return hashlib.sha256(seed + subject + key).digest()


def may_close(
    inventories: Mapping[bytes, Collection[bytes]],
    silent: Collection[bytes],
    quorum: int,
    faults: int,
) -> bool:
    """Whether an overdue phase may close without the `silent` parties.

    `inventories` lists, for each member, the parties whose operations it has received but not yet
    seen ordered. At least `quorum` inventories are needed. If `faults` + 1 of them name a party, an
    honest member holds that party's operation, and the phase must wait for it. So the primary
    cannot censor an operation that every honest member holds.
    """
    if len(inventories) < quorum:
        return False
    return not any(sum(party in held for held in inventories.values()) > faults for party in silent)
