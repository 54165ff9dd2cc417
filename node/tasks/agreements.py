"""Keeps this node's tasks from the sellers, and the prices, that its owner has not agreed to.

The committee awards a task, so the node can only name the sellers that the task avoids.
"""

from collections.abc import Collection

from msgspec.structs import replace

from crdt.facts import Awarded, TaskTerms, VerifiersDrawn
from crdt.facts.resources import AVOIDED_MAX
from econode.runtime.function_call import ACCEPTED_CAPABILITY, CAPABILITY
from identity.schema import U63_MAX
from node.agents.fit import find_misfit
from node.pbft.listeners import Woken
from node.place import Place
from node.problem import Problem
from node.services.agreed_prices import FUNCTIONS, AgreedPrices, Price, name_capability
from node.services.readers import Readers, suggest_allowing
from node.tasks.capability_names import ChosenCapability
from protocols.agents.price_list import make_rates
from protocols.bounded import put_newest
from protocols.calls.rates import MICRO
from protocols.ledger.eligibility import list_eligible
from protocols.step import BatchToStore
from protocols.tasks.quotes import QuotedSeller, SellerSupply

_QUOTED_MAX = 4_096


class TaskAgreements(Woken):
    """Applies the list of readers to tasks of functions, and the agreed prices to all tasks."""

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place
        self._readers = place.services[Readers]
        self._prices = place.services[AgreedPrices]
        self._functions: set[bytes] = set()
        """The capabilities that were ordered as functions. Sellers can rename one meanwhile."""
        self._quoted: dict[tuple[bytes, bytes], tuple[str, Price]] = {}
        """By capability and seller: the work and its price at the latest order. A seller could post
        another price by the time of its award."""

    def exclude_unlisted(self, capability: bytes, terms: TaskTerms, name: str = "") -> TaskTerms:
        """Have a task of functions avoid all who may not read it. Raises Problem."""
        if not self._is_functions(capability, name):
            return terms
        books, me = self._place.chain.state.books, self._place.node.key.public
        named = set(terms.avoid or ())
        unlisted = {key for key in books.agents if not self._readers.allows(key)} - named
        offering = set(list_eligible(books, capability, me, None)) - named
        if offering and offering <= unlisted:
            detail = "no seller of functions is on your list of who may read your work"
            raise Problem("not-listed", detail, remedy=suggest_allowing(offering), status=409)
        if len(named | (offering & unlisted)) > AVOIDED_MAX:
            detail = (
                f"a task can avoid at most {AVOIDED_MAX} sellers, and more are not on your list of"
                " who may read your work, so functions go only as direct calls"
            )
            raise Problem("no-seller", detail, remedy="see `econode peers --readers`", status=409)
        # Some others are named too: they may begin to offer it while the task waits. Room stays for
        # dear and outvoted sellers, and for the seller that a second copy must avoid.
        room = max(0, AVOIDED_MAX // 2 - len(named | (offering & unlisted)))
        return _avoid(terms, [*(offering & unlisted), *sorted(unlisted - offering)[:room]])

    def exclude_dear(
        self, chosen: ChosenCapability, terms: TaskTerms, supply: SellerSupply
    ) -> TaskTerms:
        """Have a task avoid those whose prices take a new yes. Raises Problem if it needs them."""
        work = self._name_work(chosen)
        prices = {seller.key: _read_price(seller) for seller in supply.sellers}
        dear = [key for key in prices if self._prices.find_objection(key, work, prices[key])]
        if not dear:
            return terms
        narrower = _avoid(terms, dear)
        books, me = self._place.chain.state.books, self._place.node.key.public
        if len(narrower.avoid or ()) > AVOIDED_MAX or find_misfit(books, chosen.id, me, narrower):
            self._prices.check(dear[0], work, prices[dear[0]])
        return narrower

    def note_order(self, chosen: ChosenCapability, supply: SellerSupply) -> None:
        for seller in supply.sellers:
            quote = self._name_work(chosen), _read_price(seller)
            put_newest(self._quoted, (chosen.id, seller.key), quote, _QUOTED_MAX)

    def on_executed(self, executed: BatchToStore) -> None:
        for fact in executed.find(Awarded, VerifiersDrawn) if self._quoted else ():
            assert isinstance(fact, Awarded | VerifiersDrawn)
            task = self._place.chain.state.get_task(fact.task)
            if task is None or task.requester != self._place.node.key.public:
                continue
            for seller in (fact.winner,) if isinstance(fact, Awarded) else fact.verifiers:
                if quote := self._quoted.get((task.capability, seller)):
                    self._prices.note_purchase(seller, *quote)

    def _is_functions(self, capability: bytes, name: str) -> bool:
        if name in (CAPABILITY, ACCEPTED_CAPABILITY):
            self._functions.add(capability)
        return capability in self._functions

    def _name_work(self, chosen: ChosenCapability) -> str:
        is_functions = self._is_functions(chosen.id, chosen.name)
        return FUNCTIONS if is_functions else name_capability(chosen.name)


def _avoid(terms: TaskTerms, sellers: Collection[bytes]) -> TaskTerms:
    if not sellers:
        return terms
    return replace(terms, avoid=tuple(sorted({*(terms.avoid or ()), *sellers})))


def _read_price(seller: QuotedSeller) -> Price:
    if (cost := seller.cost) is None:
        return {"call": seller.hint * MICRO} if seller.hint else {}
    rates = make_rates(cost)
    price: Price = {
        "call": rates.per_call,
        "input": rates.per_input,
        "lease": min(cost.per_second * MICRO, U63_MAX),
    }
    return {**price, "second": cost.second_price} if cost.second_price else price
