"""Decides which tasks a seller or checker accepts, and at which price.

The agent is the part of a node that sells and checks. A duty is an action that a task awaits from
it, and a capability is a type of task.
"""

import hmac
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from crdt.facts import OfferedQuote
from crdt.facts.resources import Resources
from identity.schema import U63_MAX
from protocols.agents.strategies import (
    Costs,
    SeededChance,
    Strategy,
    count_priced_units,
    get_price,
    make_offered_quote,
    view_duty,
)
from protocols.ledger.duties import Duty
from protocols.ledger.state import EconomyState
from protocols.ledger.task_rules.strikes import is_struck
from protocols.pbft.committee import Committee


@dataclass(frozen=True, slots=True)
class SellerPolicy:
    """One agent's account, its secret for salts, its prices, and the buyers that it serves."""

    committee: Committee
    me: bytes
    secret: bytes
    strategy: Strategy
    costs: Costs
    strategies: Mapping[bytes, Strategy] = field(default_factory=dict)
    """The strategies of the capabilities, by id, that do not use `strategy`."""
    agree: Callable[[bytes], bytes] | None = None
    """Returns the secret that this agent shares with another account. With that secret a buyer can
    read the agent's votes before they are revealed; if `agree` is None, no buyer can.
    """
    resources: Resources | None = None
    """The machine's resources. If None, the agent does not check tasks' hardware needs itself."""
    buyers: Mapping[bytes, frozenset[bytes]] = field(default_factory=dict)
    """By capability, the only accounts that it serves; without an entry it serves all."""
    is_blocked: Callable[[bytes], bool] = lambda _: False
    """Whether the node's owner has blocked an account. Unlike `buyers`, this is not published."""

    def list_quotes(self) -> list[OfferedQuote]:
        """The price formulas for the agent's offer, one for each capability with a cost."""
        quotes = (
            make_offered_quote(id_, cost, self.strategies.get(id_, self.strategy))
            for id_, cost in self.costs.items()
        )
        return [quote for quote in quotes if quote is not None]

    def derive_salt(self, task: bytes, round: int, kind: str) -> bytes:
        """The HMAC-SHA256 of task, round and `kind` under the secret. `kind` is "bid", "work",
        "score", "rng", "vote", "sample" or "recheck".
        """
        message = task + round.to_bytes(2) + kind.encode()
        return hmac.digest(self.secret, message, "sha256")

    def _decide(self, duty: Duty) -> int | None:
        """The price that the agent bids for the duty's task, or None to pass. Deterministic."""
        cost = self.costs.get(duty.capability)
        if cost is None:
            return None
        strategy = self.strategies.get(duty.capability, self.strategy)
        rng = SeededChance(self.derive_salt(duty.task, duty.round, "rng"))
        adjusted = duty
        price_max = U63_MAX
        if duty.run_us:
            adjusted = replace(duty, budget=self._stretch(duty, duty.budget))
            price_max = duty.budget
        price = get_price(strategy.decide(view_duty(adjusted, cost), rng))
        if price is None:
            return None
        return min(price * count_priced_units(duty, cost), price_max)

    def _stretch(self, duty: Duty, amount: int) -> int:
        """The highest asking price at which the agent still accepts a payment of `amount`.

        That is `amount`, or a third more if the task is priced by time: the agent's rate may have
        risen since the task was opened.
        """
        cost = self.costs.get(duty.capability)
        if duty.run_us and cost and cost.second_price:
            return -(-amount * 4 // 3)  # rounded up
        return amount

    def is_check_paid(self, duty: Duty) -> bool:
        """Whether the task's check fee covers this agent's price for a run. The agent does not
        check for less. Nor does it bid for such a task, since there might be no willing checker.
        """
        if duty.check_fee is None:
            return True
        cost, rate_max = self.costs.get(duty.capability), duty.check_rate_max
        if cost and rate_max and cost.second_price > self._stretch(duty, rate_max):
            return False
        ask = self._decide(replace(duty, budget=U63_MAX))
        return ask is None or ask <= self._stretch(duty, duty.check_fee)

    def is_paid_enough(self, duty: Duty) -> bool:
        """Whether a voted task pays enough for the agent to answer it."""
        price = self._decide(duty)
        return price is not None and price <= duty.budget

    def is_willing(self, state: EconomyState, duty: Duty) -> bool:
        """Whether the agent serves the task's buyer and meets its hardware needs. The committee may
        have gone by an outdated offer, and before version 5 of the rules it checks neither.
        """
        allowed_buyers = self.buyers.get(duty.capability)
        needs = state.books.tasks[duty.task].terms.needs
        meets_needs = not needs or self.resources is None or self.resources.meets(needs)
        is_served = allowed_buyers is None or duty.requester in allowed_buyers
        return meets_needs and is_served and not self.is_blocked(duty.requester)

    def find_refusal(self, state: EconomyState, duty: Duty) -> str | None:
        """Why the agent refuses a duty to run a task or a sample; None if it accepts the duty."""
        if is_struck(state.books, self.me, duty.capability):
            return "withdrawn"  # the agent's results were found wrong, and more would be fined
        if not self.is_willing(state, duty):
            return "refused"
        if duty.is_check and not self.is_check_paid(duty):
            return "underpaid"
        return None
