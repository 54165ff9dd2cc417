"""Completes transfers of credits between committees, by proving to the receiving committee that the
credits have left the sending one.

A transfer is an export in the source committee, then an import in the target. A node that holds
both committees' logs sees from their states which transfers are pending, so a restart loses
nothing. Any one node can submit the import, and a second would pay a fee for nothing, so nodes take
turns: first the sender, then the members of the child committee. Nobody is paid for it.

The carrier also renews each bridge (or "border": one committee's record of the other) before it
expires after `unbonding_ms`. A committee's agreed time stands still while it is idle, so the
carrier uses an estimate. It makes an idle committee commit an operation, to get a newer
certificate.
"""

import logging
from collections.abc import AsyncGenerator, Collection, Iterator
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial

import trio

from crdt.facts import Exported, decode_fact
from identity.errors import EconodeError
from node.ledger.crossings.border_state import find_obstacle
from node.ledger.crossings.prove import EXPORTS_READ_MAX, prove_import, prove_renewal
from node.logger.lines import about
from node.pbft.account import SubmittedOperation
from node.place import Place
from node.schemas.refusals import Rejection
from protocols.ledger.operations.operation import ITEMS_MAX, Export, Import, Transfer
from protocols.step import BatchToStore, Certified, Transferred

logger = logging.getLogger("econode.carrier")

POLL_SECONDS = 1.0
"""The interval at which the bridges are polled when no event arrives."""
PROOF_SECONDS = 0.2
"""The pause between two attempts to prove a transfer that is not certified yet."""
TURN_SECONDS = 3.0
"""Nodes take turns at delivering a pending transfer. Each node waits this long for every node that
is ahead of it in the order.
"""
RETRY_SECONDS = 5.0
"""The pause after a refused import; it doubles with each further refusal."""
RETRY_SECONDS_MAX = 3_600.0
EXPORTS_MAX = 256
"""The most pending transfers that are listed, or searched for their senders."""
RENEW_PAUSE_SECONDS = 10.0
"""The least time between two renewals of a bridge; limits the fees that a wrong clock costs."""
RENEW_SHARE = 3
"""A bridge is renewed once its record is older than 1/RENEW_SHARE of `unbonding_ms`."""


@dataclass(slots=True)
class _Backlog:
    """The pending transfers of credits from one committee to another, which this node may have to
    deliver.

    Holds the number of the first pending transfer (0 for none), the time when this node first saw
    it, and the accounts that sent the pending transfers.
    """

    number: int = 0
    first_seen_at: float = 0.0
    senders: frozenset[bytes] = frozenset()
    refusals: int = 0
    retry_not_before: float = 0.0
    renew_not_before: float = 0.0
    is_under_way: bool = False


class Carrier:
    """A background service that delivers pending transfers of credits between committees. It also
    renews each committee's record of who the other's members are, before that record expires.

    `places` holds the node's state in each committee, by committee id.
    """

    def __init__(self, places: dict[bytes, Place]) -> None:
        self._places = places
        self._backlogs: dict[tuple[bytes, bytes], _Backlog] = {}
        """The pending transfers in each direction of each bridge, by the ids of the source and the
        target committee.
        """
        self._changed = trio.Event()

    def on_executed(self, executed: BatchToStore) -> None:
        self._wake()

    def on_transferred(self, transferred: Transferred) -> None:
        self._wake()

    def on_certified(self, certified: Certified) -> None:
        self._wake()

    def _wake(self) -> None:
        if len(self._places) > 1:
            self._changed.set()

    async def run(self) -> None:
        """Deliver transfers and renew bridges until cancelled. Raises LedgerError."""
        async with trio.open_nursery() as nursery:
            while True:
                with trio.move_on_after(POLL_SECONDS):
                    await self._changed.wait()
                self._changed = trio.Event()
                for source, target in list(list_pairs(self._places)):
                    backlog = self._backlogs.setdefault((source.id, target.id), _Backlog())
                    await self._update_backlog(source, target, backlog)
                    if not backlog.is_under_way and self._is_due(source, target, backlog):
                        backlog.is_under_way = True
                        nursery.start_soon(self._import_or_renew, source, target, backlog)

    async def _update_backlog(self, source: Place, target: Place, backlog: _Backlog) -> None:
        """Update `backlog` with the first pending transfer and the senders, if they changed."""
        border = target.chain.state.get_border(source.id)
        assert border is not None
        waiting = count_waiting(source, target)
        number = border.imported + 1 if waiting else 0
        has_work = waiting > 0 or is_old(target, border.time_ms)
        if number != backlog.number or not has_work:
            backlog.number = number
            backlog.first_seen_at = trio.current_time()
            backlog.refusals = 0
            backlog.senders = frozenset()
        if number and not backlog.senders:
            exports = await list_exports(source, target, number)
            backlog.senders = frozenset(fact.account for _, fact in exports)

    def _is_due(self, source: Place, target: Place, backlog: _Backlog) -> bool:
        """Whether it is this node's turn to submit an import or a renewal now."""
        now = trio.current_time()
        border = target.chain.state.get_border(source.id)
        assert border is not None
        if border.frozen or not (backlog.number or is_old(target, border.time_ms)):
            return False
        if find_obstacle(source, target) is not None:
            return False  # an import would be refused, for a fee, until the owners intervene
        if backlog.number and not backlog.senders:
            return False  # the export is executed, but not written to the ledger yet
        turn = compute_turn(source, target, backlog.senders, backlog.number)
        is_behind = source.seat.catch_up.is_behind() or target.seat.catch_up.is_behind()
        if turn is None or is_behind:
            return False
        if now < max(backlog.first_seen_at + turn * TURN_SECONDS, backlog.retry_not_before):
            return False
        return bool(backlog.number) or now >= backlog.renew_not_before

    async def _import_or_renew(self, source: Place, target: Place, backlog: _Backlog) -> None:
        try:
            if backlog.number:
                await self._import(source, target, backlog)
            else:
                await self._renew(source, target, backlog)
        finally:
            backlog.is_under_way = False
        self._changed.set()

    async def _import(self, source: Place, target: Place, backlog: _Backlog) -> None:
        me = source.node.key.public
        body = await _prove(source, target)
        operation = None if body is None else target.account.try_submit(body)
        if operation is None:
            if (
                body is None
                and await _exports_predate_known_epoch(source, target)
                and _can_pay(source, me)
            ):
                # A new transfer of one credit links to the older ones, and so proves them.
                link = Export(target.id, me, 1)
                if all(pending.body != link for pending in source.account.get_pending()):
                    source.account.try_submit(link)
            await trio.sleep(PROOF_SECONDS)
        else:
            await self._await_import(source, target, operation, backlog)

    async def _renew(self, source: Place, target: Place, backlog: _Backlog) -> None:
        backlog.renew_not_before = trio.current_time() + RENEW_PAUSE_SECONDS
        me = source.node.key.public
        if is_old(source, source.chain.get_time_ms()) and _can_pay(source, me):
            logger.info(
                "%s is idle: a payment to itself gives it a newer certificate",
                source.name,
                extra=about("crossing_waits", committee=source.name),
            )
            operation = source.account.try_submit(Transfer(me, 1))
            while (
                operation is not None
                and is_old(source, source.chain.get_time_ms())
                and not count_waiting(source, target)
            ):
                await trio.sleep(PROOF_SECONDS)
        await self._import(source, target, backlog)

    async def _await_import(
        self, source: Place, target: Place, operation: SubmittedOperation, backlog: _Backlog
    ) -> None:
        try:
            await operation.wait()
        except Rejection as rejection:
            # Usually another node has delivered the transfer first. If the cause is another, a
            # retry would be refused again for a fee, so wait longer after each refusal.
            log = logger.info if rejection.reason in _OTHERS_WERE_FASTER else logger.warning
            log(
                "%s refused an import from %s: %s",
                target.name,
                source.name,
                rejection.reason,
                extra=about("crossing_refused", committee=target.name, reason=rejection.reason),
            )
            pause = min(RETRY_SECONDS * 2**backlog.refusals, RETRY_SECONDS_MAX)
            backlog.refusals = min(backlog.refusals + 1, 32)
            backlog.retry_not_before = trio.current_time() + pause
        except EconodeError as error:
            logger.info(
                "an import from %s into %s: %s",
                source.name,
                target.name,
                error,
                extra=about("crossing_failed", committee=target.name),
            )
        else:
            logger.info(
                "an import from %s is done in %s",
                source.name,
                target.name,
                extra=about("crossing_done", committee=target.name),
            )


_OTHERS_WERE_FASTER = ("already_imported", "nothing_new")


async def _prove(source: Place, target: Place) -> Import | None:
    """Build the next import or renewal with its proof; None if it cannot be proven yet."""
    border = target.chain.state.get_border(source.id)
    node = target.node
    if border is None:
        return None
    await source.flush()  # the proof is read from the ledger file
    path = node.home.ledger_path
    origin = (node.network, source.id)
    if count_waiting(source, target):
        prove = partial(prove_import, path, *origin, target.id, border)
    else:
        prove = partial(prove_renewal, path, *origin, border)
    return await trio.to_thread.run_sync(prove)


async def _exports_predate_known_epoch(source: Place, target: Place) -> bool:
    """Whether all pending transfers left `source` before the start of the epoch (membership period)
    that `target` has on record for it.

    This happens after a bridge is reopened. The current members' certificates cannot prove such
    transfers directly. The caller then sends a new transfer of one credit, which links to the older
    ones and so proves them too.
    """
    border = target.chain.state.get_border(source.id)
    if border is None or not 0 < count_waiting(source, target) < ITEMS_MAX:
        return False
    waiting = await list_exports(source, target, border.imported + 1)
    certified = source.seat.core.heads.certified
    if not waiting:
        return False
    newest_position, _ = waiting[-1]
    return newest_position <= border.epochs[-1].start < certified


def list_pairs(places: dict[bytes, Place]) -> Iterator[tuple[Place, Place]]:
    """Yield (source, target) for each bridge of which this node follows both committees."""
    for target in places.values():
        for border in target.chain.state.borders():
            source = places.get(border.committee)
            if source is not None and source.chain.state.get_border(target.id) is not None:
                yield source, target


def count_waiting(source: Place, target: Place) -> int:
    """Count the transfers that have left `source` and not yet arrived in `target`."""
    outgoing = source.chain.state.get_border(target.id)
    incoming = target.chain.state.get_border(source.id)
    if outgoing is None or incoming is None:
        return 0
    return max(0, outgoing.exported - incoming.imported)


async def read_exports(source: Place) -> AsyncGenerator[tuple[int, Exported]]:
    """Yield the transfers that left `source`, newest first, each with its log position.

    Stops after about `EXPORTS_READ_MAX`, as does the search for an import's proof.
    """
    after = None
    for _ in range(0, EXPORTS_READ_MAX, EXPORTS_MAX):
        rows = await source.node.ledger.read_facts(
            source.id, count_max=EXPORTS_MAX, after=after, kind="exported", newest_first=True
        )
        for row in rows:
            fact = decode_fact(row.data)
            if isinstance(fact, Exported):
                yield row.position, fact
        if len(rows) < EXPORTS_MAX:
            return
        after = rows[-1].position, rows[-1].item


async def list_exports(source: Place, target: Place, first: int) -> list[tuple[int, Exported]]:
    """List the transfers from `source` to `target` numbered `first` or higher, oldest first.

    Each comes with its log position. At most the newest `EXPORTS_MAX` are returned; transfers to
    other committees do not count towards that limit.
    """
    newest_first: list[tuple[int, Exported]] = []
    async with aclosing(read_exports(source)) as exports:
        async for position, fact in exports:
            if fact.committee == target.id:
                if fact.number < first or len(newest_first) == EXPORTS_MAX:
                    break
                newest_first.append((position, fact))
    return newest_first[::-1]


def compute_turn(
    source: Place, target: Place, senders: Collection[bytes], number: int
) -> int | None:
    """Return how many nodes get a turn at delivering transfer `number` before this node does.

    A sender that can pay the fee in `target` goes first. The members of the child committee (the
    one that the other formed) follow. Returns None if this node is neither, or cannot pay the fee.
    """
    me = target.node.key.public
    if not _can_pay(target, me):
        return None
    if me in senders:
        return 0
    border = target.chain.state.get_border(source.id)
    child = target if border is not None and border.is_parent else source
    carriers = [key for key in child.committee.members if _can_pay(target, key)]
    if me not in carriers:
        return None
    sender_turns = 1 if any(_can_pay(target, sender) for sender in senders) else 0
    return sender_turns + (carriers.index(me) - number) % len(carriers)


def _can_pay(target: Place, account: bytes) -> bool:
    state = target.chain.state
    return state.stake.get(account, "free") >= max(1, state.parameters.operation_fee)


def is_old(place: Place, time_ms: int) -> bool:
    """Whether one committee's record of another, last updated at the agreed time `time_ms`, is old
    enough to be renewed.
    """
    unbonding_ms = place.chain.state.parameters.unbonding_ms
    return place.estimate_agreed_ms() - time_ms > unbonding_ms // RENEW_SHARE
