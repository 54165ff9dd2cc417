"""The registry of the API's access tokens (`Grant`): authentication, limits and reservations.

A hold reserves the most that an operation can cost, until its real cost is known. The sums are kept
in memory and change at once, so concurrent requests cannot exceed a limit together. A hold is on
disk before its operation is sent.
"""

import builtins
import contextlib
import hashlib
import hmac
import logging
import secrets
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from copy import copy
from pathlib import Path

import trio

from node.feature import HistoryCut
from node.grants.records import KEPT_ID, CreditHold, Grant
from node.grants.store import GrantChanges, GrantStore, HoldKey
from node.grants.words import explain_end, explain_limit, unauthorised
from node.logger.lines import about
from node.machine.clock import read_clock_ms
from node.machine.disk_words import explain
from node.problem import Problem, not_found
from node.schemas.tokens import KEPT_NAME, TokenOrder

logger = logging.getLogger("econode.grants")

SECRET_BYTES = 32
ID_BITS = 62
"""Token ids are random. A counter could repeat ids after a restore from a backup, while the ledger
still holds idempotency keys of the lost tokens.
"""
GRANTS_MAX = 64
"""The most unrevoked tokens at once."""
REVOKED_MAX = 256
"""The most revoked tokens that are remembered, so that their users learn why they fail."""

KEPT_DAILY_LIMIT = 50_000
"""The credits that the kept token may spend in a day, until the owner sets another limit. At the
usual price that is a working day on 16 cores, or a hundredth of a founder's credits."""

USED_MS = 60_000
"""The precision of a token's stored time of last use."""


class GrantBook:
    """All tokens and their holds. Open it with `open_book`."""

    def __init__(self, store: GrantStore, path: Path) -> None:
        """Load the tokens and holds from `store`. Raises Problem."""
        self._store = store
        self._path = path
        grants, holds = store.read()
        self._grants = {grant.id: grant for grant in grants}
        self.holds: dict[bytes, list[CreditHold]] = {}
        """The holds, by the digest of their operation."""
        self._changed_grant_ids: set[int] = set()
        self._changed_holds: set[HoldKey] = set()
        """The holds that were changed or removed since the last write."""
        self._write_lock = trio.Lock()
        self._writes = 0
        """The number of writes begun so far."""
        self._is_failing = False
        self._logged_warnings: set[tuple[int, str, int | None]] = set()
        """The warnings already logged. A token's expiry is logged once, and its reaching the limit
        once in each spending period.
        """
        for hold in holds:
            self.holds.setdefault(hold.operation, []).append(hold)
            if hold.grant in self._grants:
                self._grants[hold.grant].reserved += hold.most

    # --- tokens -------------------------------------------------------------------------------

    def find(self, secret: bytes) -> Grant:
        """The valid token with this secret. Raises Problem with status 401."""
        digest = hashlib.sha256(secret).digest()
        matches = [
            grant for grant in self._grants.values() if hmac.compare_digest(grant.digest, digest)
        ]
        if not matches:
            raise unauthorised()
        return self._use(matches[0])

    def find_kept(self) -> Grant:
        """The token for agents that were given none. Raises Problem if the owner has revoked it."""
        return self._use(self._ensure_kept())

    def _ensure_kept(self) -> Grant:
        if KEPT_ID not in self._grants:
            now_ms = read_clock_ms()
            self._grants[KEPT_ID] = Grant(
                id=KEPT_ID,
                name=KEPT_NAME,
                digest=secrets.token_bytes(SECRET_BYTES),  # so no secret opens it
                may="trade",
                limit=KEPT_DAILY_LIMIT,
                period="day",
                created_ms=now_ms,
                expires_ms=None,
                began_ms=now_ms,
            )
            self._changed_grant_ids.add(KEPT_ID)
        return self._grants[KEPT_ID]

    async def set_kept(self, order: TokenOrder) -> Grant:
        """Change the kept token. Raises Problem."""
        grant = self._ensure_kept()
        if grant.revoked_ms is not None and order.kept != "allow":
            detail = f"the API token {KEPT_NAME!r} is revoked"
            remedy = "allow it again: econode token mcp --allow"
            raise Problem("token-revoked", detail, remedy=remedy, status=409)
        grant.begin_period(read_clock_ms())
        if order.limit is not None:
            grant.limit, grant.period = order.limit, order.period
        grant.spaces = order.spaces
        grant.revoked_ms = None
        self._changed_grant_ids.add(KEPT_ID)
        await self.flush()
        return grant

    def _use(self, grant: Grant) -> Grant:
        now_ms = read_clock_ms()
        self.check(grant, now_ms)
        if now_ms - (grant.used_ms or 0) > USED_MS:
            self._changed_grant_ids.add(grant.id)
        grant.used_ms = now_ms
        return grant

    def allows_origin(self, origin: str) -> bool:
        """Whether any token allows requests from web pages of this origin.

        Expired and revoked tokens count, too, so that the browser lets such a page read the error.
        """
        return any(origin in grant.origins for grant in self._grants.values())

    def get(self, id_: int) -> Grant:
        """The token with this id. Raises Problem if it is no longer remembered."""
        if id_ not in self._grants:
            raise unauthorised()
        return self._grants[id_]

    def check(self, grant: Grant, now_ms: int) -> None:
        """Raise Problem if the token is revoked or expired."""
        if grant.revoked_ms is not None:
            raise explain_end(grant)
        if grant.has_expired(now_ms):
            if self._record_new_warning(grant, "expired"):
                logger.warning(
                    "API token %s has expired, but a client still sends requests with it",
                    grant.name,
                    extra=about("token_expired", token=grant.name),
                )
            raise explain_end(grant)

    def list(self) -> builtins.list[Grant]:
        """The unrevoked tokens, sorted by name, each in its current spending period."""
        unrevoked = [grant for grant in self._grants.values() if grant.revoked_ms is None]
        for grant in unrevoked:
            grant.begin_period(read_clock_ms())
        return sorted(unrevoked, key=lambda grant: grant.name)

    async def make(self, order: TokenOrder) -> tuple[str, Grant]:
        """Create a token, replacing an expired one of that name. Raises Problem.

        Returns its secret and its record.
        """
        now_ms = read_clock_ms()
        unrevoked = self.list()
        namesakes = [grant for grant in unrevoked if grant.name == order.name]
        if order.name == KEPT_NAME:
            detail = f"the name {KEPT_NAME!r} belongs to the token that the node keeps for MCP"
            remedy = "give another name, or change that token: econode token mcp"
            raise Problem("name-taken", detail, where="name", remedy=remedy, status=409)
        if namesakes and not namesakes[0].has_expired(now_ms):
            raise Problem(
                "name-taken",
                f"there is an API token {order.name!r} already",
                where="name",
                remedy=f"give another name, or revoke it: econode token revoke {order.name}",
                status=409,
            )
        if len(unrevoked) - len(namesakes) >= GRANTS_MAX:
            raise Problem(
                "too-many-tokens",
                f"there are {GRANTS_MAX} API tokens already, which is the limit",
                remedy="revoke those that nobody uses any more: see `econode token list`",
                status=409,
            )
        for grant in namesakes:
            self._revoke(grant, now_ms)
        secret = secrets.token_urlsafe(SECRET_BYTES)
        grant = Grant(
            id=secrets.randbits(ID_BITS),
            name=order.name,
            digest=hashlib.sha256(secret.encode()).digest(),
            may=order.may,
            limit=order.limit,
            period=order.period,
            created_ms=now_ms,
            expires_ms=None if order.duration_ms is None else now_ms + order.duration_ms,
            began_ms=now_ms,
            spaces=order.spaces,
            origins=order.origins,
        )
        self._grants[grant.id] = grant
        self._changed_grant_ids.add(grant.id)
        try:
            await self.flush()
        except Problem:
            del self._grants[grant.id]
            raise
        logger.info(
            "token %s: new",
            grant.name,
            extra=about(
                "token_new",
                token=grant.name,
                may=grant.may,
                limit=grant.limit,
                period=grant.period,
                expires_ms=grant.expires_ms,
            ),
        )
        return secret, grant

    async def revoke(self, name: str) -> Grant:
        """Revoke a token, and return it. Raises Problem.

        If the write fails, the token stays revoked until the node stops.
        """
        matches = [grant for grant in self.list() if grant.name == name]
        if not matches:
            raise not_found("token", name, "`econode token list` shows all API tokens")
        self._revoke(matches[0], read_clock_ms())
        await self.flush()
        return matches[0]

    def _revoke(self, grant: Grant, now_ms: int) -> None:
        grant.revoked_ms = now_ms
        self._changed_grant_ids.add(grant.id)
        logger.info("token %s: revoked", grant.name, extra=about("token_revoked", token=grant.name))
        revoked = [other for other in self._grants.values() if other.revoked_ms is not None]
        with_holds = {hold.grant for holds in self.holds.values() for hold in holds}
        for old in revoked[:-REVOKED_MAX]:
            if old.id not in with_holds and not old.is_kept:  # that one would be made anew
                del self._grants[old.id]
                self._changed_grant_ids.add(old.id)

    # --- credits ------------------------------------------------------------------------------

    def reserve(self, grant: Grant, amount: int) -> None:
        """Reserve `amount` credits of the token's limit. Raises Problem if that exceeds it.

        Follow with `hold` once the operation is signed, or else with `release`.
        """
        now_ms = read_clock_ms()
        self.check(grant, now_ms)  # the token may have ended while the request waited
        grant.begin_period(now_ms)
        if grant.limit is not None and grant.spent + grant.reserved + amount > grant.limit:
            if self._record_new_warning(grant, "limit", grant.began_ms):
                logger.warning(
                    "API token %s has reached its limit on spending credits",
                    grant.name,
                    extra=about(
                        "token_limit_reached",
                        token=grant.name,
                        limit=grant.limit,
                        spent=grant.spent,
                        reserved=grant.reserved,
                    ),
                )
            raise explain_limit(grant, amount)
        grant.reserved += amount

    def release(self, grant: Grant, amount: int) -> None:
        """Undo a `reserve` for which no operation was signed."""
        grant.reserved -= amount

    def spend(self, grant: Grant, amount: int) -> None:
        """Count credits that were spent without an operation. The next `flush` stores that."""
        grant.begin_period(read_clock_ms())
        grant.spent += amount
        self._changed_grant_ids.add(grant.id)

    def hold(self, holds: Iterable[CreditHold]) -> None:
        """Record holds, which tie reserved credits to a signed operation until `settle`. Call
        `flush` before sending the operation.
        """
        for hold in holds:
            self.holds.setdefault(hold.operation, []).append(hold)
            self._mark_changed(hold)

    def note_executed(self, holds: Iterable[CreditHold]) -> None:
        """Mark the holds' operation as executed. Its cost is settled later."""
        for hold in holds:
            hold.executed = True
            self._mark_changed(hold)

    async def rewind(self, cut: HistoryCut) -> None:
        """Mark the holds of operations that the ledger has discarded as not executed, so that the
        new history settles them. Credits that were already charged are not refunded."""
        place = cut.place
        next_nonce = place.chain.get_next_nonce(place.node.key.public)
        for holds in self.holds.values():
            for hold in holds:
                if hold.committee == place.id and hold.nonce >= next_nonce:
                    hold.executed = False
                    hold.position = min(hold.position, cut.position - 1)
                    self._mark_changed(hold)
        await self.flush()

    def settle(self, hold: CreditHold, cost: int) -> None:
        """Charge `cost` for a hold, at most its amount, and release the rest."""
        holds = self.holds.get(hold.operation, [])
        if hold not in holds:
            return
        holds.remove(hold)
        if not holds:
            del self.holds[hold.operation]
        self._mark_changed(hold)
        grant = self._grants.get(hold.grant)
        if grant is None:
            return  # it was revoked long ago
        grant.begin_period(read_clock_ms())
        grant.reserved -= hold.most
        grant.spent += min(max(cost, 0), hold.most)
        self._changed_grant_ids.add(grant.id)

    async def find_maker(self, task: bytes) -> int | None:
        """The id of the token that submitted a task, also of an ended one. Raises Problem."""
        async with self._write_lock:  # the database takes one caller at a time
            return await trio.to_thread.run_sync(self._store.read_maker, task)

    def _mark_changed(self, hold: CreditHold) -> None:
        self._changed_holds.add((hold.operation, hold.item))

    def _record_new_warning(self, grant: Grant, topic: str, since_ms: int | None = None) -> bool:
        """Record a warning in place of the token's last on this topic. False for a repeat."""
        warning = (grant.id, topic, since_ms)
        if warning in self._logged_warnings:
            return False
        self._logged_warnings = {
            logged for logged in self._logged_warnings if logged[:2] != warning[:2]
        } | {warning}
        return True

    # --- the file -----------------------------------------------------------------------------

    async def check_writable(self) -> None:
        """Raise Problem while the file cannot be written, since new holds could be lost."""
        if self._is_failing:
            await self.flush()

    async def flush(self) -> None:
        """Write all changes to disk. Raises Problem on failure; the next flush tries them again."""
        writes_before = self._writes
        with trio.CancelScope(shield=True):
            async with self._write_lock:
                if self._writes > writes_before and not self._is_failing:
                    return  # another caller's write included these changes
                self._writes += 1
                changes = self._take_changes()
                with self._handle_write_error(changes):
                    await trio.to_thread.run_sync(self._store.write, changes)

    def close(self) -> None:
        """Write what is left, and close the file."""
        changes = self._take_changes()
        with contextlib.suppress(Problem), self._handle_write_error(changes):  # the error is logged
            self._store.write(changes)
        self._store.close()

    def _take_changes(self) -> GrantChanges:
        grants = self._changed_grant_ids
        self._changed_grant_ids = set()
        keys = self._changed_holds
        self._changed_holds = set()
        holds = {
            (hold.operation, hold.item): hold
            for operation in {operation for operation, _ in keys}
            for hold in self.holds.get(operation, ())
        }
        return GrantChanges(
            grants={id_: copy(self._grants.get(id_)) for id_ in grants},
            holds={key: copy(holds.get(key)) for key in keys},
        )

    @contextmanager
    def _handle_write_error(self, changes: GrantChanges) -> Iterator[None]:
        """If writing `changes` fails in the block, keep them for next time and raise Problem."""
        try:
            yield
        except sqlite3.Error as error:
            self._is_failing = True
            self._changed_grant_ids.update(changes.grants)
            self._changed_holds.update(changes.holds)
            reason, remedy = explain(error, self._path)
            logger.error(
                "the database of API tokens cannot be written: %s",
                reason,
                extra=about("tokens_not_written"),
            )
            raise Problem(
                "tokens-not-written",
                f"cannot record how many credits the API tokens have spent: {reason}",
                where=str(self._path),
                remedy=remedy,
                status=503,
            ) from None
        self._is_failing = False


@contextmanager
def open_book(path: Path) -> Iterator[GrantBook]:
    """The tokens in the file at `path`, which is made if it is not there. Raises Problem."""
    with contextlib.closing(GrantBook(GrantStore(path), path)) as book:
        yield book
