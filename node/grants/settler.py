"""Charges access tokens the real cost of their operations, and releases the rest.

A hold reserves the most that an operation can cost against a token's limit. The settler sees each
executed batch, and settles a hold once its cost is known. After a restart, or a skip to a snapshot,
it searches the stored log. If that part of the log is missing, the whole hold counts as spent.
"""

from contextlib import suppress
from typing import Any

import trio

from crdt.facts import CellEnded, CellWritten, Fact, KeyGiven, PoolSplit, TermEnded, decode_fact
from identity.errors import InvalidBytes
from node.grants.book import GrantBook
from node.grants.costs import CellShare
from node.grants.records import CreditHold
from node.ledger import funding_notes
from node.ledger.operations import find_operation, has_gap
from node.pbft.account import find_rejected
from node.pbft.listeners import Woken
from node.place import NodeContext, Place
from node.problem import Problem
from protocols.ledger.auction_model import AuctionView
from protocols.ledger.market_model import compute_right_id, find_right
from protocols.ledger.operations.cells import WriteCell
from protocols.step import BatchToStore

LOOK_SECONDS = 5.0
"""The longest time between two passes over the open holds."""
PAUSE_SECONDS = 0.2
"""The shortest time between two passes."""
FACTS_PAGE = 500
NOTES_MAX = 1_000


class Settler(Woken):
    """Settles holds. It listens to each committee's executed batches for costs that are known at
    once, such as fees. `run` polls for costs that are known later, such as a task's.
    """

    def __init__(self, node: NodeContext, book: GrantBook) -> None:
        self._node = node
        self._book = book
        super().__init__()
        self._unseen: set[bytes] = set()
        """Operations whose nonce had been used at the last pass, although the settler has not seen
        them in any batch. The next pass searches the stored log for them.
        """

    def on_executed(self, executed: BatchToStore) -> None:
        if not self._book.holds:
            return
        own = [digest for digest in executed.operation_digests if digest in self._book.holds]
        rejected = find_rejected(executed.facts) if own else {}
        place = self._node.places.get(executed.committee)
        for digest in own:
            if place is not None and self._is_nonce_used(place, self._book.holds[digest][0]):
                self._settle_on_execution(digest, is_refused=digest in rejected)
        if place is not None and executed.find(CellEnded, CellWritten):
            self._release_cell_holds(place, executed.find(CellEnded, CellWritten))
        self._news.set()

    def _release_cell_holds(self, place: Place, facts: list[CellEnded | CellWritten]) -> None:
        """Release the holds for deposits of cells (small named values) that `facts` have changed.

        This cannot wait for the next pass: a cell may serve as a lock that is released and retaken
        at once. Of a token's several holds for the same deposit, only the newest is kept.
        """
        changed = {(fact.owner, fact.name) for fact in facts}
        seen = set()
        holds = [
            hold for holds in self._book.holds.values() for hold in holds if hold.kind == "cell"
        ]
        for hold in sorted(holds, key=lambda hold: -hold.nonce):
            share = CellShare.decode(hold.subject)
            is_changed = (share.owner, share.name) in changed
            if hold.executed and hold.committee == place.id and is_changed:
                if (hold.subject, hold.grant) in seen or self._is_deposit_returned(place, hold):
                    self._book.settle(hold, 0)
                seen.add((hold.subject, hold.grant))

    def _is_deposit_returned(self, place: Place, hold: CreditHold) -> bool:
        """Whether the cell deposit that a hold covers has been returned to this account.

        False while one of this node's writes to that cell is pending, since that write may lock the
        deposit again without having a hold of its own.
        """
        owner, name, floor = CellShare.decode(hold.subject)
        cell = place.chain.state.books.cells.get(owner, name)
        if cell is not None and cell.holder == self._node.key.public and cell.deposit > floor:
            return False
        bodies = (operation.body for operation in place.account.get_pending())
        return not any(
            isinstance(body, WriteCell)
            and (body.owner, body.name) == (owner, name)
            and body.value is not None
            for body in bodies
        )

    async def run(self) -> None:
        """Settle until cancelled. Raises LedgerError."""
        while True:
            await self._settle_ended_holds()
            with suppress(Problem):  # the error is logged, and the next pass tries again
                await self._book.flush()
            await trio.sleep(PAUSE_SECONDS)
            with trio.move_on_after(LOOK_SECONDS):
                await self._news.wait()
            self._news = trio.Event()

    async def _settle_ended_holds(self) -> None:
        previously_unseen = self._unseen
        self._unseen = set()
        for operation in list(self._book.holds):
            holds = self._book.holds.get(operation, [])  # it may be settled meanwhile
            place = self._node.places.get(holds[0].committee) if holds else None
            if place is None or place.seat.catch_up.is_behind():
                continue
            if not holds[0].executed:
                if operation in previously_unseen:
                    await self._search_log(place, holds[0])
                elif self._is_nonce_used(place, holds[0]):
                    self._unseen.add(operation)
                continue
            for hold in list(holds):
                if self._has_ended(place, hold, holds):
                    cost = await self._compute_cost(place, hold)
                    if cost is not None:
                        self._book.settle(hold, cost)

    # --- operations ---------------------------------------------------------------------------

    def _is_nonce_used(self, place: Place, hold: CreditHold) -> bool:
        """Whether the hold's operation, or another one with its nonce, was executed."""
        return place.chain.get_next_nonce(self._node.key.public) > hold.nonce

    def _settle_on_execution(self, operation: bytes, *, is_refused: bool) -> None:
        """Settle the holds whose cost is known once the operation is executed or rejected."""
        holds = list(self._book.holds[operation])
        self._book.note_executed(holds)
        for hold in holds:
            if hold.kind == "fee" or (is_refused and hold.kind == "answer"):
                self._book.settle(hold, hold.most)
            elif is_refused or hold.kind == "answer":
                self._book.settle(hold, 0)
            elif hold.kind == "sum":
                self._book.settle(hold, hold.most)

    async def _search_log(self, place: Place, hold: CreditHold) -> None:
        """Search the stored log for an operation whose nonce was used without the settler seeing
        it.

        If it is found, or may lie in a gap of the log, it counts as executed. Otherwise another
        operation took its nonce, and its holds are released.
        """
        await place.flush()
        ledger = self._node.ledger
        me = self._node.key.public
        operation = hold.operation
        since = hold.position
        position = await find_operation(ledger, place.id, me, operation, since)
        is_unknown = position is None and await has_gap(ledger, place.id, since)
        rejected = set()
        if position is not None:
            (batch,) = await ledger.read_batches(place.id, position, count_max=1, bytes_max=1)
            rejected = set(find_rejected(map(decode_fact, batch.entry.items)))
        if operation not in self._book.holds:
            return  # `on_executed` has handled it meanwhile
        if position is not None or is_unknown:
            self._settle_on_execution(operation, is_refused=operation in rejected)
            return
        for sibling in list(self._book.holds[operation]):
            # A funding (a payment for tasks in another committee) keeps its hold, because the node
            # signs that payment again.
            if sibling.kind != "funding":
                self._book.settle(sibling, 0)
        self._book.note_executed(self._book.holds.get(operation, ()))

    # --- what has ended -----------------------------------------------------------------------

    def _has_ended(self, place: Place, hold: CreditHold, holds: list[CreditHold]) -> bool:
        """Whether the hold's cost is final. `holds` are all holds of its operation."""
        state = place.chain.state
        me = self._node.key.public
        match hold.kind:
            case "task":
                return state.get_task(hold.subject) is None
            case "cell":
                return self._is_deposit_returned(place, hold)
            case "pool":
                return all(sibling.kind != "task" for sibling in holds)
            case "auction":
                view = state.get_auction(hold.subject)
                return view is None or (view.opener != me and not _locks_credits(view, me))
            case "variable":
                return all(variable.id != hold.subject for variable in state.variables())
            case "deposit":
                variable = find_right(state.variables(), hold.subject)
                return variable is None or (variable.stage != "auction" and variable.holder != me)
        return True

    async def _compute_cost(self, place: Place, hold: CreditHold) -> int | None:
        """The hold's real cost; None while that is not known."""
        if hold.kind == "cell":
            return 0
        if hold.kind == "funding":
            return await self._read_funding_cost(hold)
        if hold.kind in ("auction", "deposit") and self._has_later_bid(hold):
            return 0  # a later bid replaced this one
        await place.flush()
        if await has_gap(self._node.ledger, place.id, hold.position):
            return hold.most
        facts = await self._read_facts(place, hold)
        if facts:
            return sum(_sum_paid(fact, self._node.key.public) for fact in facts)
        return hold.most

    def _has_later_bid(self, hold: CreditHold) -> bool:
        """Whether a later bid in the same auction has replaced this hold's bid."""
        return any(
            other.subject == hold.subject and other.kind == hold.kind and other.nonce > hold.nonce
            for holds in self._book.holds.values()
            for other in holds
        )

    async def _read_facts(self, place: Place, hold: CreditHold) -> list[Fact]:
        """The facts in the log about the hold's subject, since its operation was signed."""
        filters: dict[str, Any] = {"task": hold.subject}
        if hold.kind == "pool":
            filters = {"kind": "pool_split", "account": self._node.key.public}
        elif hold.kind == "deposit":
            filters = {"kind": "term_ended"}
        matches: list[Fact] = []
        after: tuple[int, int] | None = (hold.position, 0)
        while after is not None:
            rows = await self._node.ledger.read_facts(
                place.id, count_max=FACTS_PAGE, after=after, **filters
            )
            facts = (decode_fact(row.data) for row in rows)
            matches += [fact for fact in facts if _is_about(fact, hold.subject)]
            after = (rows[-1].position, rows[-1].item) if len(rows) == FACTS_PAGE else None
        return matches

    async def _read_funding_cost(self, hold: CreditHold) -> int | None:
        """The net credits that a funding (a payment for tasks in another committee) has cost: those
        sent there minus those returned. None until the funding has ended.
        """
        notes = await self._node.ledger.read_fundings(only_open=False, count_max=NOTES_MAX)
        matches = []
        for data in notes:
            with suppress(InvalidBytes):  # a damaged note is reported at the start
                note = funding_notes.decode(data)
                if note.id == hold.operation:
                    matches.append(note)
        if not matches:
            return hold.most
        funding = matches[0]
        if funding.stage not in funding_notes.ENDED:
            return None
        returned = funding.returned if funding.returned_position else 0
        return funding.amount - returned if funding.exported_position else 0


def _locks_credits(view: AuctionView, me: bytes) -> bool:
    """Whether the auction still locks credits of the bidder `me`. It does until that bidder is
    outbid, or others have won.
    """
    if view.stage in ("auction_bid", "auction_accept"):
        return view.standing == me
    if view.stage in ("auction_delivery", "auction_acceptance"):
        return any(agreement.award.winner == me for agreement in view.agreements)
    return True


def _is_about(fact: Fact, subject: bytes) -> bool:
    match fact:
        case PoolSplit():
            return fact.pool == subject
        case TermEnded():
            return subject in (fact.variable, compute_right_id(fact.variable, fact.round))
    return True


def _sum_paid(fact: Fact, me: bytes) -> int:
    """The net credits that a fact takes from the account; negative if the account earns.

    Operation fees are left out, since each operation has its own hold for its fee. The fee for
    giving a seller the key to an encrypted input does count: the node sends that operation by
    itself, without a hold.
    """
    has_fee = isinstance(fact, KeyGiven)
    moves = [move for move in fact.moves if has_fee or move.target_bucket != "treasury"]
    paid = sum(move.amount for move in moves if move.source == me)
    received = sum(move.amount for move in moves if move.target == me)
    return paid - received
