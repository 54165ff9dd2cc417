"""The content of briefs (a member's updates to a light node about its account) and of answers to
its queries, and the functions that extract that content from the ledger state.
"""

import heapq
from collections.abc import Iterable

import msgspec

from crdt.facts import Bucket, OfferedCapability, OfferedQuote
from crdt.facts.resources import Resources, Served
from crdt.log import Header
from identity import schema
from identity.schema import U63, Amount, Digest, Key, TimeMs
from protocols.ledger.amendment_model import Allowance, AmendedRates
from protocols.ledger.books import Books
from protocols.ledger.polls.rules import list_bonded
from protocols.ledger.seller_model import Strike
from protocols.ledger.tabs.store import HeldTab
from protocols.ledger.task_model import Task
from protocols.ledger.unbondings import Unbonding

OWN_BUCKETS: tuple[Bucket, ...] = ("free", "bonded", "locked", "escrow")
TOTAL_BUCKETS: tuple[Bucket, ...] = ("transit", "treasury", "burned", "minted")
SELLERS_MAX = 256
"""The most sellers of one capability that a light node learns of: those with the largest bonds."""
MARKET_ROWS_MAX = 4_096


class _Row(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Base of the records that are encoded as arrays."""


class BriefedAgent(_Row, frozen=True):
    """An account's offer, as the committee holds it."""

    capabilities: tuple[OfferedCapability, ...]
    quotes: tuple[OfferedQuote, ...]
    slots: tuple[tuple[Digest, U63], ...]
    paused: bool
    banned: bool
    resources: Resources | None = None
    buyers: tuple[Served, ...] = ()


class BriefedAccount(_Row, frozen=True):
    """One account. `balances` are its free, bonded, locked and escrowed credits."""

    key: Key
    balances: tuple[Amount, Amount, Amount, Amount]
    score_ppm: U63
    agent: BriefedAgent | None
    nonce: U63 = 0
    unbondings: tuple[Unbonding, ...] = ()
    strikes: tuple[Strike, ...] = ()
    successor: Key | None = None


class BriefedEntry(_Row, frozen=True):
    """The part of one log entry that concerns an account: its own operations, and the records
    (facts) that name it or are about a task that it opened. `digest` identifies the batch.
    """

    header: Header
    digest: Digest
    operations: tuple[bytes, ...]
    facts: tuple[bytes, ...]


class BriefedLater(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The fields that version 6 of the rules added to a brief: amended parameters, and the
    account's delegate, allowances (recurring payments) and tabs (payment channels).
    """

    rates: tuple[AmendedRates, ...] = ()
    delegate: Key | None = None
    allowances: tuple[Allowance, ...] = ()
    tabs: tuple[HeldTab, ...] = ()


_EMPTY_LATER_FIELDS = BriefedLater()


class Brief(_Row, frozen=True):
    """An update for one account, after the log entry at `position`, whose hash is `head`.

    `totals` are the credits in transit, in the treasury, burned and minted. `tasks` are the changed
    tasks, each with its id, and `gone` those that no longer concern the account. A whole brief (a
    snapshot) has all of the account's tasks, and no `entry`.
    """

    position: U63
    time_ms: TimeMs
    head: Digest
    account: BriefedAccount
    totals: tuple[Amount, Amount, Amount, Amount]
    tasks: tuple[tuple[Digest, bytes], ...] = ()
    gone: tuple[Digest, ...] = ()
    entry: BriefedEntry | None = None
    later: BriefedLater = _EMPTY_LATER_FIELDS

    def encode(self) -> bytes:
        """Encode the brief. An empty `later` is left out, to match the bytes of earlier
        releases.
        """
        data = schema.encode(self)
        # Drop the last element: lower the array's length, which is in the first byte, and cut off
        # the one byte that encodes the empty map.
        if self.later == _EMPTY_LATER_FIELDS:
            return bytes([data[0] - 1]) + data[1:-1]
        return data


class HistoryPage(_Row, frozen=True):
    """The log entries that concern an account, from the requested position up to `until`."""

    until: U63
    entries: tuple[BriefedEntry, ...]


class MemberAnswer(_Row, frozen=True):
    """A member's answer to a query. `items` is empty if the member lacks the requested data."""

    items: tuple[bytes, ...]


def extract_account(books: Books, key: bytes) -> BriefedAccount:
    free, bonded, locked, escrow = (books.stake.get(key, bucket) for bucket in OWN_BUCKETS)
    return BriefedAccount(
        key,
        (free, bonded, locked, escrow),
        books.reputation.score_ppm(key),
        _extract_agent(books, key),
        books.nonces.get(key, 0),
        tuple(books.unbondings.list_of(key)),
        tuple(strike for strike in books.strikes.values() if strike.account == key),
        books.closed.get(key),
    )


def extract_later_fields(books: Books, key: bytes) -> BriefedLater:
    allowances = tuple(allowance for pair, allowance in books.allowances.items() if key in pair)
    return BriefedLater(
        books.rates, books.delegates.get(key), allowances, tuple(books.tabs.list_of(key))
    )


def extract_market(books: Books) -> list[BriefedAccount]:
    """The accounts of the members and of each capability's largest sellers, sorted by key.

    Of an account's balances only its bond (locked credits) is included. The others change with each
    task, so members would seldom give equal answers.
    """
    sellers: dict[bytes, list[tuple[int, bytes]]] = {}
    for key, agent in books.agents.items():
        rank = (-books.get_standing_bond(key), key)
        if agent.banned:
            continue
        for capability in agent.capabilities:
            sellers.setdefault(capability.id, []).append(rank)
    if books.rules.escrowed_tabs:  # a seller of models has a bond, and may have no offer
        offering = {key for ranks in sellers.values() for _, key in ranks}
        sellers[b""] = [
            (-bond, key) for key, bond in list_bonded(books).items() if key not in offering
        ]
    # Fill the limited rows in rounds: every capability's largest seller, then its second, and so
    # on.
    numbered_ranks = (
        pair
        for ranks in sellers.values()
        for pair in enumerate(heapq.nsmallest(SELLERS_MAX, ranks))
    )
    chosen = {key for _, (_, key) in heapq.nsmallest(MARKET_ROWS_MAX, numbered_ranks)}
    return [
        BriefedAccount(
            key,
            (0, books.get_standing_bond(key), 0, 0),
            books.reputation.score_ppm(key),
            _extract_agent(books, key),
        )
        for key in sorted(chosen.union(books.committee.members))
    ]


def list_parties(task: Task) -> Iterable[bytes]:
    """The accounts that a task concerns now. An account that declined to check or to vote is left
    out; otherwise a buyer could flood that account with briefs about unwanted tasks.
    """
    if task.stage in ("bid_commit", "bid_reveal"):
        return (task.requester, *task.invited)
    if task.stage == "queued":
        return (task.requester,)
    works = task.works
    willing = (key for key in task.verifiers if key not in works or works[key].commitment)
    seller = [task.executor] if task.executor else []
    return (task.requester, *seller, *willing)


def _extract_agent(books: Books, key: bytes) -> BriefedAgent | None:
    agent = books.agents.get(key)
    if agent is None:
        return None
    slots = tuple(sorted(agent.slots.items()))
    offer = (agent.capabilities, agent.quotes, slots, agent.paused, agent.banned)
    return BriefedAgent(*offer, agent.resources, agent.buyers)
