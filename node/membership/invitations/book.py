"""Keeps the invitations that this node has issued to newcomers, and takes back the credits set
aside for a newcomer who did not claim them.

Each invitation has an account of its own in the founding committee. The line of text that is sent
to the newcomer holds that account's key.
"""

import builtins
import functools
import hmac
import logging
from collections.abc import Iterator

import trio
from msgspec.structs import replace

from identity.errors import EconodeError
from identity.keys import PrivateKey
from node.feature import HistoryCut
from node.logger.lines import about
from node.machine.beat import await_beat
from node.membership.invitations.file import Kept, read_file, write_file
from node.membership.invitations.schemas import DURATION_MS_MAX, Invitation, State
from node.membership.machines.admission import MachineAdmission
from node.pbft.account import Account
from node.place import NodeContext
from node.problem import Problem, not_found
from node.schemas.refusals import Rejection, explain_refusal
from node.services.trading import find_refusal, may_lack_own_operations
from protocols.ledger.operations.operation import Transfer
from protocols.pbft.submitter import Submitter

logger = logging.getLogger("econode.invitations")

INVITATIONS_MAX = 100
"""The most invitations that are kept. At the limit, the oldest finished one is forgotten."""
ID_DIGITS = 32
"""The length of an invitation's id: 16 bytes in hex."""
POLL_SECONDS = 1.0
REPEAT_SECONDS = 2.0
"""The time after which a payment that was not executed is sent again."""
FAILED_PAUSE_SECONDS = 600.0


@functools.lru_cache(maxsize=INVITATIONS_MAX)  # `run` needs every key each second
def derive_key(key: PrivateKey, id_: str) -> PrivateKey:
    """Derive the key of an invitation's account from the node's own key, so that none is stored."""
    return PrivateKey(hmac.digest(key.seed, b"econode/invitation" + bytes.fromhex(id_), "sha256"))


class InvitationBook:
    """Keeps the invitations that this node has issued to newcomers. When one expires, `run` takes
    back the credits that were set aside for the newcomer and not claimed."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._admission = node.services[MachineAdmission]
        self._path = node.home.invitations_path
        self._read: dict[str, Kept] | None = None
        self._write_lock = trio.Lock()
        self._reclaim_lock = trio.Lock()

    def list(self) -> builtins.list[Invitation]:
        """All invitations, the oldest first. Raises Problem."""
        return [self._describe(record) for record in self._load().values()]

    def get(self, id_: str) -> Invitation:
        """The invitation with this id. Raises Problem."""
        return self._describe(self._find(id_))

    def list_alarms(self) -> Iterator[str]:
        """Yield an alarm if the file of invitations cannot be read."""
        try:
            self._load()
        except Problem as problem:
            yield f"{problem.where}: {problem.detail}"

    async def add(self, id_: str, credits: int, duration_ms: int) -> Kept:
        """Record a new invitation, which the caller must then fund. If the id is known, because a
        request is repeated, return the existing one. Raises Problem."""
        invitations = self._load()
        if id_ in invitations:
            return invitations[id_]
        if len(invitations) >= INVITATIONS_MAX:
            finished_ids = [
                invitation.id for invitation in self.list() if self._is_finished(invitation)
            ]
            if not finished_ids:
                raise Problem(
                    "too-many-invitations",
                    f"{INVITATIONS_MAX} invitations are open already (neither used nor expired),"
                    " which is the limit",
                    remedy="revoke one: econode invite remove ID",
                    status=409,
                )
            del invitations[finished_ids[0]]
        now_ms = self._node.main.estimate_agreed_ms()
        record = Kept(id_, credits, now_ms, now_ms + duration_ms)
        try:
            await self._store(record)
        except Problem:
            del invitations[id_]
            raise
        return record

    async def forget(self, id_: str) -> None:
        """Remove an invitation that was never funded. Raises Problem."""
        self._load().pop(id_, None)
        await self._write()

    async def take_back(self, id_: str) -> Invitation:
        """End an invitation now, and return it once its remaining credits are back. Raises
        Problem."""
        record = self._find(id_)
        now_ms = self._node.main.estimate_agreed_ms()
        self._admission.close_invitation(id_)
        if now_ms < record.expires_ms:
            await self._store(replace(record, expires_ms=now_ms))
        await self._reclaim_credits(id_)
        return self.get(id_)

    async def rewind(self, cut: HistoryCut) -> None:
        """Forget the returns of credits that the ledger no longer shows."""
        if not (cut.is_main and cut.is_exact):
            return
        for record in tuple(self._load().values()):
            unreturned = replace(record, returned=0)
            if record.returned and self._describe(unreturned).state != "used":
                await self._store(unreturned)

    async def run(self) -> None:
        """Take back the credits of expired invitations, until cancelled."""
        while True:
            await await_beat(POLL_SECONDS)
            if may_lack_own_operations(self._node.main) or find_refusal(self._node.main):
                continue  # a lost return would count twice if it were repeated before `rewind`
            try:
                for invitation in self.list():
                    if invitation.state == "expired" or self._admits_no_more_machines(invitation):
                        await self._reclaim_credits(invitation.id)
            except Problem as problem:
                logger.error(
                    "the unclaimed credits of invitations cannot be taken back: %s",
                    problem,
                    extra=about("invitation_not_returned"),
                )
                await trio.sleep(FAILED_PAUSE_SECONDS)

    def _admits_no_more_machines(self, invitation: Invitation) -> bool:
        """Whether an invitation for the owner's machines admits none, but still holds credits."""
        if invitation.state != "open" or not invitation.machines:
            return False
        return self._admission.find_obstacle(invitation.id) is not None

    async def _reclaim_credits(self, id_: str) -> None:
        """Transfer an invitation's remaining credits to this node, until none are left. Raises
        Problem."""
        key = derive_key(self._node.key, id_)
        async with self._reclaim_lock:
            while amount := self._compute_returnable(key.public):
                if await self._try_pay_back(key, amount):
                    record = self._find(id_)
                    logger.info(
                        "invitation %s: %d credits are back",
                        id_,
                        amount,
                        extra=about("invitation_returned", invitation=id_, amount=amount),
                    )
                    await self._store(replace(record, returned=record.returned + amount))

    async def _try_pay_back(self, key: PrivateKey, amount: int) -> bool:
        """Try once to transfer `amount` from the invitation's account to this node. Raises Problem.

        Returns False if the transfer is not executed in time, or if the newcomer, who also has the
        key, has claimed the credits first. Repeating is safe: until one of the two transfers is
        executed, each attempt signs the identical operation.
        """
        node = self._node
        place = self._node.main
        submitter = Submitter(place.committee, key, place.chain.get_next_nonce(key.public))
        account = Account(node.driver, place.seat, submitter)
        node.driver.add_listener(place.id, account)
        try:
            with trio.move_on_after(REPEAT_SECONDS):
                transfer = await account.submit(Transfer(to=node.key.public, amount=amount))
                await transfer.wait()
                return True
        except Rejection as rejection:
            raise explain_refusal(rejection) from None
        except EconodeError:
            await trio.lowlevel.checkpoint()
        finally:
            node.driver.remove_listener(place.id, account)
        return False

    # --- reading the committee's state --------------------------------------------------------

    def _compute_returnable(self, account: bytes) -> int:
        """The account's free credits, less the fee of transferring them back."""
        state = self._node.main.chain.state
        return max(0, state.stake.get(account, "free") - state.parameters.operation_fee)

    def _describe(self, record: Kept) -> Invitation:
        account = derive_key(self._node.key, record.id).public
        return Invitation(
            id=record.id,
            state=self._compute_state(record, account),
            credits=record.credits,
            left=self._node.main.chain.state.stake.get(account, "free"),
            returned=record.returned,
            created_ms=record.created_ms,
            expires_ms=record.expires_ms,
            machines=self._admission.count_allowed(record.id),
        )

    def _compute_state(self, record: Kept, account: bytes) -> State:
        if self._compute_returnable(account):
            return "expired" if self._has_expired(record.expires_ms) else "open"
        if record.returned:
            return "returned"
        if self._node.main.chain.state.stake.has(account):
            return "used"
        return "unpaid"

    def _has_expired(self, expires_ms: int) -> bool:
        left_ms = expires_ms - self._node.main.estimate_agreed_ms()
        # An invitation made while the clock was far ahead would otherwise stay open for years.
        is_implausibly_far = left_ms > 2 * DURATION_MS_MAX
        return left_ms <= 0 or is_implausibly_far

    def _is_finished(self, invitation: Invitation) -> bool:
        """Whether the invitation's account is empty, and will stay so."""
        return invitation.state in ("used", "returned") or (
            invitation.state == "unpaid" and self._has_expired(invitation.expires_ms)
        )

    # --- the file -----------------------------------------------------------------------------

    def _load(self) -> dict[str, Kept]:
        """The stored invitations. The file is read once; a damaged one is retried at each call,
        since the owner may repair it."""
        if self._read is None:
            self._read = read_file(self._path)
        return self._read

    def _find(self, id_: str) -> Kept:
        record = self._load().get(id_)
        if record is None:
            raise not_found("invitation", id_, "`econode invite list` shows all invitations")
        return record

    async def _store(self, record: Kept) -> None:
        self._load()[record.id] = record
        await self._write()

    async def _write(self) -> None:
        with trio.CancelScope(shield=True):
            async with self._write_lock:
                invitations = tuple(self._load().values())
                await trio.to_thread.run_sync(write_file, self._path, invitations)
