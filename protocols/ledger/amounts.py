"""Computes shares of credits, and the moves that carry credits between accounts."""

from crdt.facts import Bucket, Move
from protocols.genesis import PPM


def compute_share(amount: int, ppm: int) -> int:
    """`ppm` millionths of an amount of credits, rounded down."""
    return amount * ppm // PPM


Part = tuple[bytes, Bucket, bytes, Bucket, int]
"""One movement of credits: (source account, source bucket, target account, target bucket, amount).
A bucket is a part of a balance, such as "free", "bonded" or "escrow"."""


def compute_moves(*parts: Part) -> tuple[Move, ...]:
    """The `Move`s for all parts with a non-zero amount."""
    return tuple(Move(*part) for part in parts if part[-1])
