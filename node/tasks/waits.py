"""Explains to the user why a submitted task has not started, when the cause lies outside this
node.

A task waits while no seller of its capability (its type) wins its auction, or while its result is
checked. An ask is a seller's price. A market, the trade in one capability, may be halted for a
time. A light node holds no ledger, and fetches the offers from the members.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import cast

import trio

from crdt.directory import Directory
from crdt.facts import Offered, Verification, decode_fact
from crdt.tasks import NO_BID, TaskRow, find_failure_code
from econode.formats import failure_codes
from node.agents.blocked import explain_block
from node.agents.fit import find_misfit
from node.agents.supply import read_supply
from node.ledger.history import read_offers
from node.place import Place
from node.problem import Problem
from node.schemas.needs import format_resources
from node.schemas.status import HaltedMarket
from node.tasks.capability_names import list_names, list_paused_offers
from node.text.amounts import format_range
from protocols.bounded import put_newest
from protocols.ledger.books import Books
from protocols.ledger.chain import Chain
from protocols.ledger.checking import WAYS
from protocols.ledger.task_model import Task
from protocols.ledger.task_rules.room import can_be_checked

FORMER_NAMES_MAX = 1_024
OFFERS_READ_MAX = 64
"""The number of a capability's newest offers that are read to find its former name."""
OFFERS_AGE_SECONDS_MAX, FETCH_SECONDS_MAX = 5.0, 2.0
"""A light node fetches the offers again once its copy is older than the first value, and waits at
most the second for the new copy.
"""


class Waits:
    """Works out why queued tasks have not started, so that the user can be told.

    There is one instance for each committee. The reasons are computed once per log entry.
    """

    def __init__(
        self,
        chain: Chain,
        directory: Directory | None = None,
        recall: Callable[[TaskRow], str | None] = lambda _: None,
    ) -> None:
        """`directory` holds the sellers' price lists. `recall` returns the cached explanation of a
        task's failed run, if there is one.
        """
        self.recall = recall
        self._chain = chain
        self._directory = directory or Directory()
        self._cached_for: tuple[int, Books | None] = (-2, None)  # matches no state
        self._names: dict[bytes, str] = {}
        self._former_names: dict[bytes, str] = {}
        self._seller_counts: Counter[bytes] = Counter()
        self._paused: set[bytes] = set()
        """The capabilities that paused sellers offer."""
        self._blocks: dict[bytes, str] = {}
        """By capability, the explanations that were needed so far."""

    def get_name(self, capability: bytes) -> str:
        """The capability's name in current offers, else the former name that `load_former_names`
        found, else its id."""
        self._refresh()
        return self._names.get(capability) or self._former_names.get(capability) or capability.hex()

    def get_deadline_ms(self, row: TaskRow) -> int:
        """The task's current deadline. An outage may have postponed the original one in `row`."""
        return self._chain.state.books.tasks.get(row.task, row).deadline_ms

    async def load_former_names(self, place: Place, rows: Iterable[TaskRow]) -> None:
        """Find names for the capabilities of these tasks that nobody offers any more, by reading
        old offers in the ledger. A light node first refreshes its copy of the current offers,
        unless it is still catching up with the committee.
        """
        if not place.seat.catch_up.is_behind():
            with trio.move_on_after(FETCH_SECONDS_MAX), suppress(Problem):
                await place.refresh_market(OFFERS_AGE_SECONDS_MAX)
        self._refresh()
        for id_ in (
            {row.capability for row in rows} - self._names.keys() - self._former_names.keys()
        ):
            offers = await trio.to_thread.run_sync(
                read_offers, place.node.home.ledger_path, place.id, id_, OFFERS_READ_MAX
            )
            seller_names = {
                (fact.agent, item.name)
                for fact in map(decode_fact, offers)
                if isinstance(fact, Offered)
                for item in fact.capabilities
                if item.id == id_
            }
            names = Counter(sorted(name for _, name in seller_names))
            name = max(names, key=names.__getitem__, default="")
            put_newest(self._former_names, id_, name, FORMER_NAMES_MAX)

    def list_halts(self) -> tuple[HaltedMarket, ...]:
        """The markets that are halted now."""
        return tuple(
            HaltedMarket(
                capability=self.get_name(market.capability), until_ms=market.halted_until_ms
            )
            for market in self._chain.state.markets()
            if market.halted_until_ms is not None
        )

    def explain(self, row: TaskRow) -> tuple[str, int | None]:
        """Why a task waits, and until when if that is known; "" for a task that does not wait."""
        if row.state == "verifying" and (WAYS[row.verification].reruns or row.spot_checks):
            return self._explain_checks(row), None
        if row.state not in ("opened", "bidding"):
            return "", None
        self._refresh()
        market = self._chain.state.get_market(row.capability)
        if market is not None and market.halted_until_ms is not None and row.state == "opened":
            return "its market is halted", market.halted_until_ms
        if not self._seller_counts[row.capability]:
            if row.capability in self._paused:
                return "every agent that offers it is paused, because it missed a deadline", None
            return "no agent offers its capability now", None
        books = self._chain.state.books
        task = books.tasks.get(row.task)
        if task and row.state == "opened" and (shortage := _explain_shortage(books, task)):
            return shortage, None
        if find_failure_code(row) == failure_codes.NO_BID:
            return explain_unsold(row, self.list_asks(row)), None
        asks = self.list_asks(row)
        if asks and row.budget < asks[0]:
            return f"its budget of {row.budget} is below the lowest ask, {asks[0]}", None
        if row.state == "opened" and (unanswered := self._explain_unanswered(row.capability)):
            return unanswered, None
        busy = "every agent that offers it is busy"
        if task and task.terms.needs:
            busy = f"every agent that has {format_resources(task.terms.needs)} is busy"
        if row.spot_checks == "spot":
            busy += ", or has too small a bond for the fine of a spot check"
        return (busy if row.state == "opened" else ""), None

    def _explain_unanswered(self, capability: bytes) -> str:
        """Name a seller that may take no more tasks, since buyers have not answered its results."""
        books = self._chain.state.books
        if capability not in self._blocks:
            agents = books.agents.items()
            sellers = (key for key, x in agents if any(y.id == capability for y in x.capabilities))
            blocks = (explain_block(books, seller) for seller in sellers)
            self._blocks[capability] = next(filter(None, blocks), "")
        return self._blocks[capability]

    def _explain_checks(self, row: TaskRow) -> str:
        task = self._chain.state.books.tasks.get(row.task)
        if task is not None and task.checking.reruns:
            return task.checking.explain_wait(task)
        return f"its result waits for {'spot checks' if row.spot_checks else 'its checks'}"

    def describe_needs(self, row: TaskRow) -> str:
        """Describe what an open task requires of a seller's machine, such as memory and cores; ""
        if it requires nothing, or has ended.
        """
        task = self._chain.state.books.tasks.get(row.task)
        return format_resources(task.terms.needs or None) if task else ""

    def list_asks(self, row: TaskRow) -> list[int]:
        """The prices that sellers ask now for the task's input, ascending."""
        state = self._chain.state
        verification = cast(Verification, row.verification)
        terms = task.terms if (task := state.books.tasks.get(row.task)) else None
        supply = read_supply(
            state, self._directory, row.requester, row.capability, verification, terms
        )
        if terms and terms.run_us:
            return supply.with_flat_prices(row.item_bytes, terms).list_asks(0)
        return [ask * row.items for ask in supply.list_asks(row.item_bytes)]

    def _refresh(self) -> None:
        state = self._chain.state
        if (state.position, state.books) == self._cached_for:  # light nodes rebuild their state
            return
        self._names = list_names(state)
        self._blocks = {}
        self._seller_counts = Counter(item.id for _, items in state.offers() for item in items)
        self._paused = {item.id for items in list_paused_offers(state).values() for item in items}
        self._cached_for = (state.position, state.books)


def _explain_shortage(books: Books, task: Task) -> str:
    """Why too few agents can run or check the task; empty if enough can."""
    if task.terms.needs or task.terms.avoid:
        misfit = find_misfit(books, task.capability, task.requester, task.terms)
        if misfit:
            return misfit.detail
    if task.rules.waiting_for_room and not can_be_checked(books, task):
        return "too few agents offer its capability now to check a result"
    return ""


def explain_unsold(row: TaskRow, asks: Sequence[int] = ()) -> str:
    """Explain why nobody bid for a task, and what to change. `asks` are the sellers' prices for its
    input, ascending."""
    if not asks:
        return (
            f"{NO_BID}: the budget is {row.budget}, and no node publishes a price for this kind of"
            " task now; see who offers it with `econode market prices`, or give a larger budget"
        )
    prices = f"agents ask {format_range(asks)} credits for this input of {row.input_bytes} bytes"
    if row.budget < asks[0]:
        suggested = asks[1] if len(asks) > 1 else asks[0]
        return (
            f"{NO_BID}: {prices}, and the budget is {row.budget}; leave the budget out, or give "
            f"{suggested} or more"
        )
    return (
        f"{NO_BID}: {prices}, which the budget of {row.budget} covers, but they passed (chose not"
        " to bid); leave out any deadline, lease (running time) or check fee that you set;"
        " otherwise the input exceeds their limits, they lack the credits for a deposit, or they do"
        " not sell to this account"
    )
