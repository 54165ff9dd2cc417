"""The part of the state that grows with the accounts, as columns; from version 5 of the rules on.

A node encodes its state at each checkpoint and does nothing else meanwhile. Each account would need
several CBOR rows, at some microseconds a row, so columns are used instead. A column is one byte
string: keys of 32 bytes, or signed big-endian integers of 8 bytes, one after the other.
"""

import struct
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from itertools import repeat
from operator import attrgetter
from typing import Any

import msgspec

from crdt.facts import Bucket, OfferedCapability, OfferedQuote, Score
from crdt.facts.resources import Resources, Served
from identity import schema
from identity.errors import InvalidSchema
from protocols.ledger.books import Books
from protocols.ledger.operations.operation import OPERATION_BYTES_MAX
from protocols.ledger.roll import Entry
from protocols.ledger.seller_model import SellerAccount
from protocols.ledger.sellers import make_seller

COLUMN_BUCKETS: tuple[Bucket, ...] = ("free", "bonded")
"""The parts of a balance that most accounts use, which are stored as columns. Other parts, such as
escrow, are stored as rows."""
PROFILES_CACHED_MAX = 1_024
_KEY_BYTES = 32
_INT_BYTES = 8
_get_offer = attrgetter("offered", "quote", "resources", "buyers")
_Offer = tuple[OfferedCapability, OfferedQuote | None, Resources | None, tuple[bytes, ...]]


class Profile(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A seller without its key, as `Tables.profiles` holds it. Many sellers have the same one."""

    capabilities: tuple[OfferedCapability, ...]
    quotes: tuple[OfferedQuote, ...]
    slots: tuple[tuple[bytes, int], ...]
    paused: bool
    banned: bool
    resources: Resources | None
    buyers: tuple[Served, ...]


class Tables(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The tables of the state. Each table is a tuple of columns, the first of which holds the
    accounts' keys in ascending order.

    - `accounts`: key, free credits, bonded credits, the last nonce.
    - `agents`: key, the index of its profile. `profiles` are encoded, in the order of first use.
    - `scores`: key, total weight of good ratings, total weight of bad ratings, reputation score.
    - `ratings` are rows, as `ReputationView.pack_uncounted` gives them.
    """

    accounts: tuple[bytes, bytes, bytes, bytes]
    agents: tuple[bytes, bytes]
    profiles: tuple[bytes, ...]
    scores: tuple[bytes, bytes, bytes, bytes]
    ratings: bytes


class Changes(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The earlier offers of the sellers that changed in one period of the roll, the delayed copy of
    the index of sellers (`roll.py`).

    The columns of `agents` are key, bond, and an index into `offers`. Each entry of `offers` lists
    capabilities with their quotes, resources and buyers. The entries are in the order of first use.
    """

    agents: tuple[bytes, bytes, bytes]
    offers: tuple[tuple[_Offer, ...], ...]


def dump_changes(changed: Mapping[bytes, Entry]) -> Changes:
    keys = sorted(changed)
    entries = list(map(changed.__getitem__, keys))
    offers = [tuple(map(_get_offer, entry)) for entry in entries]
    indexes = {offer: index for index, offer in enumerate(dict.fromkeys(offers))}
    bonds = _pack_column([entry[0].bond if entry else 0 for entry in entries])
    offer_indexes = _pack_column(map(indexes.__getitem__, offers))
    return Changes(agents=(b"".join(keys), bonds, offer_indexes), offers=tuple(indexes))


def load_changes(changes: Changes) -> dict[bytes, Entry]:
    """The inverse of `dump_changes`. Raises InvalidSchema."""
    changed = {}
    offers = changes.offers
    for offer in offers:
        _check_distinct([offered for offered, *_ in offer])
    for key, bond, index in _unpack_rows(changes.agents):
        if not 0 <= index < len(offers):
            raise InvalidSchema(f"an agent had offer {index}, and there are {len(offers)}")
        changed[key] = tuple(make_seller(key, bond, *fields) for fields in offers[index])
    return changed


def dump_tables(books: Books) -> Tables:
    accounts = list(books.stake.accounts())
    agents = books.list_agents()
    free, bonded = (
        _pack_column(books.stake.list_bucket_balances(accounts, bucket))
        for bucket in COLUMN_BUCKETS
    )
    nonces = _pack_column(map(books.nonces.get, accounts, repeat(0)))
    profiles = _list_profiles(books, agents)
    indexes = {profile: index for index, profile in enumerate(dict.fromkeys(profiles))}
    rated, good, bad, scores = books.reputation.list_columns()
    return Tables(
        accounts=(b"".join(accounts), free, bonded, nonces),
        agents=(b"".join(agents), _pack_column(map(indexes.__getitem__, profiles))),
        profiles=tuple(indexes),
        scores=(b"".join(rated), _pack_column(good), _pack_column(bad), _pack_column(scores)),
        ratings=books.reputation.pack_uncounted(),
    )


def load_tables(tables: Tables, books: Books) -> None:
    """Add the tables to `books`, which hold the rest of the state. Raises InvalidBytes."""
    balances = list(books.stake.list_balances())
    accounts = []
    for key, free, bonded, nonce in _unpack_rows(tables.accounts):
        accounts.append(key)
        balances += [(key, "free", free), (key, "bonded", bonded)]
        if nonce:
            books.nonces[key] = nonce
    books.stake.restore(balances, accounts)
    profiles = [
        schema.decode(data, Profile, size_max=2 * OPERATION_BYTES_MAX) for data in tables.profiles
    ]
    for profile in profiles:
        _check_distinct(profile.capabilities)
    for key, index in _unpack_rows(tables.agents):
        if not 0 <= index < len(profiles):
            raise InvalidSchema(f"an agent has profile {index}, and there are {len(profiles)}")
        profile = profiles[index]
        books.profiles[key] = tables.profiles[index]
        books.agents[key] = SellerAccount(
            profile.capabilities,
            profile.paused,
            profile.banned,
            slots=dict(profile.slots),
            quotes=profile.quotes,
            resources=profile.resources,
            buyers=profile.buyers,
        )
    books.reputation.restore([Score(*row) for row in _unpack_rows(tables.scores)], tables.ratings)


def _check_distinct(offered: Sequence[OfferedCapability]) -> None:
    """Raise InvalidSchema if a capability is offered twice, which the index of sellers cannot
    hold."""
    if (count := len({capability.id for capability in offered})) < len(offered):
        raise InvalidSchema(f"an agent has {len(offered)} offers for {count} capabilities")


def _list_profiles(books: Books, keys: list[bytes]) -> list[bytes]:
    """The encoded profiles for `keys`, which are all sellers. Unchanged ones are cached."""
    for key in books.agents.keys() - books.profiles.keys():
        agent = books.agents[key]
        slots = tuple(sorted(agent.slots.items()))
        offer = (agent.capabilities, agent.quotes, slots, agent.paused, agent.banned)
        books.profiles[key] = _encode_profile(Profile(*offer, agent.resources, agent.buyers))
    return list(map(books.profiles.__getitem__, keys))


_encode_profile = lru_cache(PROFILES_CACHED_MAX)(schema.encode)


def _pack_column(numbers: Iterable[int]) -> bytes:
    values = tuple(numbers)
    return struct.pack(f">{len(values)}q", *values)


def _unpack_rows(columns: Sequence[bytes]) -> Iterable[tuple[Any, ...]]:
    """The rows of a table whose first column holds keys. Raises InvalidSchema."""
    count = len(columns[0]) // _KEY_BYTES
    decoded = []
    for index, column in enumerate(columns):
        holds_keys = index == 0
        size = count * (_KEY_BYTES if holds_keys else _INT_BYTES)
        if len(column) != size:
            raise InvalidSchema(f"a column of the state has {len(column)} bytes instead of {size}")
        layout = f"{_KEY_BYTES}s" if holds_keys else ">q"
        decoded.append([value for (value,) in struct.iter_unpack(layout, column)])
    return zip(*decoded, strict=True)
