"""The request pool: verified operations that wait to be ordered.

Per account they are proposed in the order of their nonces, and accounts take turns, so one busy
client does not starve the others. The pool holds at most POOL_OPERATIONS_MAX operations, and
`Application.admit` limits how far ahead each account's nonces may be.
"""

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from protocols.ledger.operations.operation import Operation

POOL_OPERATIONS_MAX = 20_000
TURN_OPERATIONS_MAX = 64
GATHER_MS = 12
"""How long the primary waits for related operations of other accounts, to batch them together."""
GATHER_BYTES_PER_MS = 4
GATHER_BYTES_MIN = 400
GATHER_MS_MAX = 150
"""Other accounts need longer to respond about many tasks. So the wait grows by 1 ms for every
GATHER_BYTES_PER_MS that an operation, waiting or in the last batch, has beyond GATHER_BYTES_MIN
(the size of an operation about one task), up to GATHER_MS_MAX.
"""
GATHER_OPERATIONS_MAX = 64
"""With more waiting operations than this, the primary proposes at once."""


@dataclass(frozen=True, slots=True)
class VerifiedOperation:
    """A signed operation, verified. `digest` is the SHA-256 of its statement, `data`."""

    digest: bytes
    signer: bytes
    operation: Operation
    data: bytes


Admit = Callable[[bytes, Operation], str | None]
"""Returns the reason why a signer's operation cannot go into a batch now, or None if it can."""


class RequestPool:
    """Requests by account and nonce. `get_nonce(account)` is the next nonce to execute."""

    def __init__(self, get_nonce: Callable[[bytes], int]) -> None:
        self._get_nonce = get_nonce
        self._by_account: dict[bytes, dict[int, VerifiedOperation]] = {}
        self._proposed: dict[bytes, int] = {}
        self._by_digest: dict[bytes, VerifiedOperation] = {}
        self._turns: deque[bytes] = deque()
        self._queued_accounts: set[bytes] = set()
        self._waiting_since_ms: dict[bytes, int] = {}
        """For each account, the time since which its next request has been waiting; oldest
        first."""
        self._wait_start_ms = 0
        """When the wait for the next batch began: the arrival of a request in the empty pool, or
        the execution of the last batch with operations."""
        self._last_batch: tuple[VerifiedOperation, ...] = ()
        """The batch that was executed last."""

    def __len__(self) -> int:
        return len(self._by_digest)

    def get(self, digest: bytes) -> VerifiedOperation | None:
        return self._by_digest.get(digest)

    def requests(self) -> Iterable[VerifiedOperation]:
        return self._by_digest.values()

    def get_oldest_ms(self) -> int | None:
        """The time since which the longest-waiting executable request has waited, or None."""
        return next(iter(self._waiting_since_ms.values()), None)

    def add(self, request: VerifiedOperation, now_ms: int) -> bool:
        """Add a request. False if the pool is full, or already has a request with that account and
        nonce."""
        nonces = self._by_account.setdefault(request.signer, {})
        nonce = request.operation.nonce
        if len(self._by_digest) >= POOL_OPERATIONS_MAX or nonce in nonces:
            return False
        if not self._by_digest:
            self._wait_start_ms = now_ms
        nonces[nonce] = request
        self._by_digest[request.digest] = request
        if nonce == self._get_nonce(request.signer):
            self._waiting_since_ms.setdefault(request.signer, now_ms)
        if request.signer not in self._queued_accounts:
            self._queued_accounts.add(request.signer)
            self._turns.append(request.signer)
        return True

    def find_gathered_ms(
        self, now_ms: int, awaits_company: Callable[[Iterable[VerifiedOperation]], bool]
    ) -> int | None:
        """Until when to wait for more requests before proposing; None when there is no need to
        wait."""
        requests = self._by_digest.values()
        if len(requests) > GATHER_OPERATIONS_MAX:
            return None
        recent = (*self._last_batch[:GATHER_OPERATIONS_MAX], *requests)
        excess_bytes = sum(max(0, len(request.data) - GATHER_BYTES_MIN) for request in recent)
        until_ms = self._wait_start_ms + min(
            GATHER_MS + excess_bytes // GATHER_BYTES_PER_MS, GATHER_MS_MAX
        )
        if now_ms < until_ms and awaits_company(requests):
            return until_ms
        return None

    def take(self, count_max: int, bytes_max: int) -> list[VerifiedOperation]:
        """The next requests to propose; they stay in the pool until they are executed."""
        batch: list[VerifiedOperation] = []
        size = 0
        idle_turns = 0
        while self._turns and idle_turns < len(self._turns):
            account = self._turns.popleft()
            if account not in self._by_account:
                self._queued_accounts.discard(account)
                continue
            self._turns.append(account)
            idle_turns += 1
            for _ in range(TURN_OPERATIONS_MAX):
                request = self._get_next(account)
                if request is None:
                    break
                if len(batch) >= count_max or size + len(request.data) > bytes_max:
                    return batch
                self._proposed[account] = request.operation.nonce
                batch.append(request)
                size += len(request.data)
                idle_turns = 0
        return batch

    def note_proposed(self, requests: Iterable[VerifiedOperation]) -> None:
        """Mark the requests of an accepted proposal, so that they are not proposed again."""
        for request in requests:
            last = self._proposed.get(request.signer, 0)
            self._proposed[request.signer] = max(last, request.operation.nonce)

    def drop_refused(self, requests: Iterable[VerifiedOperation], admit: Admit) -> None:
        """Drop all waiting requests of each signer of `requests` whose next request is no longer
        admissible: without that one, none of its later ones can be executed.
        """
        for account in {request.signer for request in requests}:
            following = self.get_next(account)
            if following is not None and admit(account, following.operation) is not None:
                for request in self._by_account.pop(account).values():
                    del self._by_digest[request.digest]
                self._proposed.pop(account, None)
                self._waiting_since_ms.pop(account, None)

    def get_next(self, account: bytes) -> VerifiedOperation | None:
        """The request with the account's next nonce."""
        return self._by_account.get(account, {}).get(self._get_nonce(account))

    def list_oldest(self, count_max: int, bytes_max: int) -> list[VerifiedOperation]:
        """Requests that are in no accepted proposal yet, in the order of nonces, beginning with the
        accounts that wait longest. At least one if there is any."""
        found: list[VerifiedOperation] = []
        size = 0
        for account in self._waiting_since_ms:
            nonces = self._by_account[account]
            nonce = self._get_unproposed(account)
            while (request := nonces.get(nonce)) is not None:
                size += len(request.data)
                if len(found) >= count_max or (found and size > bytes_max):
                    return found
                found.append(request)
                nonce += 1
        return found

    def begin_view(self) -> None:
        """Allow the requests that the former primary proposed to be proposed again."""
        self._proposed.clear()

    def on_executed(self, requests: Iterable[VerifiedOperation], now_ms: int) -> None:
        """Drop the executed requests, and other requests of their signers whose nonces are now
        used."""
        self._last_batch = tuple(requests)
        if self._last_batch:
            self._wait_start_ms = now_ms
        self._drop_executed({request.signer for request in self._last_batch}, now_ms)

    def forget_executed(self, now_ms: int) -> None:
        """Drop every account's requests whose nonces are used. Called after a fetched state is
        loaded."""
        self._drop_executed(set(self._by_account), now_ms)

    def _drop_executed(self, accounts: set[bytes], now_ms: int) -> None:
        for account in accounts:
            nonces = self._by_account.get(account)
            if nonces is None:
                continue
            next_nonce = self._get_nonce(account)
            for nonce in [n for n in nonces if n < next_nonce]:
                del self._by_digest[nonces.pop(nonce).digest]
            self._waiting_since_ms.pop(account, None)
            if next_nonce in nonces:
                self._waiting_since_ms[account] = now_ms
            if not nonces:
                del self._by_account[account]
                self._proposed.pop(account, None)

    def _get_next(self, account: bytes) -> VerifiedOperation | None:
        return self._by_account.get(account, {}).get(self._get_unproposed(account))

    def _get_unproposed(self, account: bytes) -> int:
        """The first nonce that is neither executed nor in an accepted proposal."""
        return max(self._get_nonce(account), self._proposed.get(account, 0) + 1)
