"""Converts facts (the records of events in a committee's log) to readable JSON.

Public keys become PeerIds, digests become hex, and nested structs, such as moves of credits, become
objects.
"""

from typing import Any

import msgspec
from msgspec.structs import astuple

from crdt.facts import COMMON, Fact
from crdt.moves import TRANSIT_PREFIX, is_transit_account
from identity import keys

PEER_FIELDS = frozenset(
    {
        *(
            "owner",
            "writer",
            "account",
            "to",
            "agent",
            "requester",
            "bidder",
            "bidders",
            "winner",
            "party",
            "parties",
        ),
        *("verifiers", "executor", "rater", "holders", "offender", "source", "target"),
        *("opener", "silent", "members", "joined", "left", "expelled", "orderers", "invited"),
        *("sponsor", "holder", "member", "successor", "reporters", "winners", "agreeing", "reader"),
        *("first_agent", "next_agent", "verifier", "near", "refused", "outvoted"),
        *("avoid", "buyer", "seller", "voters", "delegate", "applicant", "joining", "replaced"),
    }
)
"""Fields of facts that hold keys; every other field of bytes holds a digest."""
_SCALAR_TYPES = frozenset({int, str, bool, type(None)})


def name_account(key: bytes) -> str:
    """The readable name of an account: its PeerId, `common`, or `transit:` and a committee's id.

    A transit account holds the credits that were sent to that committee.
    """
    if is_transit_account(key):
        return "transit:" + key.removeprefix(TRANSIT_PREFIX).hex()
    return "common" if key == COMMON else keys.compute_peer_id(key)


def describe_fact(fact: Fact) -> dict[str, Any]:
    """Convert a fact to JSON values, with keys as PeerIds, digests as hex and structs as dicts."""
    plain = _describe(fact)
    assert isinstance(plain, dict)
    return {"kind": fact.__struct_config__.tag, **plain}


def _describe(value: Any, *, is_key: bool = False) -> Any:
    kind = type(value)
    if kind is bytes:
        return name_account(value) if is_key else value.hex()
    if kind is tuple:
        return [_describe(item, is_key=is_key) for item in value]
    if not isinstance(value, msgspec.Struct):
        return value
    return {
        name: field
        if type(field) in _SCALAR_TYPES
        else _describe(field, is_key=name in PEER_FIELDS)
        for name, field in zip(value.__struct_fields__, astuple(value), strict=True)
        if field is not msgspec.UNSET
    }
