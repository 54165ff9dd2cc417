"""The stake view: all balances, folded from the moves of credits in a committee's facts (events).

An account's credits lie in buckets, such as `free`, `bonded` and `escrow`. Nothing else computes
balances: the committee's own rules (`protocols/ledger`) use the same `apply`, and anybody who
holds a committee's log gets the same numbers from it.
"""

from collections import defaultdict
from collections.abc import Container, Iterable, Mapping
from itertools import repeat

from crdt.ascending import SortedKeysCache
from crdt.facts import COMMON, Bucket, Fact, Move, is_transit_account
from identity.errors import EconodeError

OWNED_BUCKETS: tuple[Bucket, ...] = ("free", "bonded", "locked", "escrow", "transit")
COMMON_BUCKETS: tuple[Bucket, ...] = ("treasury", "burned", "minted")


class Unbalanced(EconodeError):
    """A move of credits would make a balance negative, or names a bucket that its account cannot
    have.
    """


class StakeView:
    """Balances by (account, bucket). `minted` counts what was ever created."""

    def __init__(self) -> None:
        self._balances: defaultdict[tuple[bytes, Bucket], int] = defaultdict(int)
        self._accounts: dict[bytes, None] = {}
        self._sorted_accounts = SortedKeysCache()
        self._totals: dict[str, int] = dict.fromkeys((*OWNED_BUCKETS, *COMMON_BUCKETS), 0)

    def get(self, account: bytes, bucket: Bucket) -> int:
        return self._balances.get((account, bucket), 0)

    def accounts(self) -> Iterable[bytes]:
        """The accounts that have ever held credits, sorted by key. The account of the treasury and
        those for credits sent to other committees are left out.
        """
        return self._sorted_accounts.list_keys(self._accounts)

    def count_accounts(self) -> int:
        return len(self._accounts)

    def has(self, account: bytes) -> bool:
        return account in self._accounts

    def apply(self, fact: Fact) -> None:
        """Apply all moves of a fact, or none: raises Unbalanced and changes nothing."""
        applied: list[Move] = []
        try:
            for move in fact.moves:
                self._apply_move(move)
                applied.append(move)
        except Unbalanced:
            for move in reversed(applied):
                self._revert(move)
            raise

    def balances(self) -> Mapping[tuple[bytes, Bucket], int]:
        """All balances that are not zero, in ascending order of (account, bucket)."""
        return {(account, bucket): value for account, bucket, value in self.list_balances()}

    def list_balances(
        self, without: Container[Bucket] = ()
    ) -> tuple[tuple[bytes, Bucket, int], ...]:
        """`balances` as rows of account, bucket and credits, except those of some buckets."""
        rows = [
            (account, bucket, amount)
            for (account, bucket), amount in self._balances.items()
            if amount and bucket not in without
        ]
        return tuple(sorted(rows))

    def list_bucket_balances(self, accounts: Iterable[bytes], bucket: Bucket) -> list[int]:
        """Returns each account's credits in the bucket, in the order of `accounts`."""
        keys = zip(accounts, repeat(bucket))
        defaults = repeat(0)
        return list(map(self._balances.get, keys, defaults, strict=False))

    def restore(
        self, balances: Iterable[tuple[bytes, Bucket, int]], accounts: Iterable[bytes]
    ) -> None:
        """Load the `balances` and `accounts` of another view."""
        self._balances = defaultdict(
            int, {(account, bucket): value for account, bucket, value in balances}
        )
        self._accounts, self._sorted_accounts = dict.fromkeys(accounts), SortedKeysCache()
        self._totals = self.totals()

    def get_total(self, bucket: Bucket) -> int:
        """The credits of all accounts in one bucket, from a running total."""
        return self._totals[bucket]

    def totals(self) -> dict[str, int]:
        """Sum the credits in each bucket over all accounts."""
        totals: dict[str, int] = dict.fromkeys((*OWNED_BUCKETS, *COMMON_BUCKETS), 0)
        for (_, bucket), value in self._balances.items():
            totals[bucket] += value
        return totals

    def is_conserved(self) -> bool:
        """Conservation: every credit ever minted is in exactly one other bucket."""
        totals = self.totals()
        minted = totals.pop("minted")
        return sum(totals.values()) == minted

    def _apply_move(self, move: Move) -> None:
        source = (move.source, move.source_bucket)
        target = (move.target, move.target_bucket)
        balances = self._balances
        if source not in balances:  # a known bucket was checked before
            _check_bucket(*source)
        if target not in balances:
            _check_bucket(*target)
        if move.target_bucket == "minted":
            raise Unbalanced("nothing is ever moved back to the mint")
        if move.source_bucket == "minted":
            balances[source] += move.amount
        elif (balance := balances.get(source, 0)) < move.amount:
            raise Unbalanced(
                f"{move.source.hex()[:8]} has {balance} {move.source_bucket},"
                f" {move.amount} are needed"
            )
        else:
            balances[source] = balance - move.amount
        balances[target] += move.amount
        if move.source_bucket != move.target_bucket:
            self._count(move, move.amount)
        is_known = move.target in self._accounts or move.target == COMMON
        if not is_known and not is_transit_account(move.target):
            self._accounts[move.target] = None

    def _revert(self, move: Move) -> None:
        source = (move.source, move.source_bucket)
        self._balances[source] += -move.amount if move.source_bucket == "minted" else move.amount
        self._balances[(move.target, move.target_bucket)] -= move.amount
        self._count(move, -move.amount)

    def _count(self, move: Move, amount: int) -> None:
        self._totals[move.source_bucket] += amount if move.source_bucket == "minted" else -amount
        self._totals[move.target_bucket] += amount


def _check_bucket(account: bytes, bucket: Bucket) -> None:
    if (account == COMMON) != (bucket in COMMON_BUCKETS):
        raise Unbalanced(f"bucket {bucket} of account {account.hex()[:8]}")
    if bucket != "transit" and is_transit_account(account):
        raise Unbalanced(f"bucket {bucket} of what is in transit")
