"""Simulates a year in which five friends keep a sixth's 32 cores a third busy.

The committee's rules execute every invitation, tab, claim and return. Consensus and the calls
themselves are left out. `python -m devnet.sim.friends` prints the year and its controls.
"""

import hashlib
import random
from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from devnet.sim.bare import make_batch
from devnet.sim.market.parties.plan import CREATED_MS, make_private
from identity import schema
from identity.keys import PrivateKey, compute_peer_id
from node.home import credits
from node.home.credits import choose_credits
from protocols.calls import accounts
from protocols.calls.rates import MICRO
from protocols.calls.tabs import TabTerms, read_cover
from protocols.genesis import Genesis, Member, derive_network_name
from protocols.ledger import returns
from protocols.ledger.operations.cells import Prepay
from protocols.ledger.operations.operation import AnyBody, Transfer
from protocols.ledger.operations.receipts import check_receipt
from protocols.ledger.operations.tabs import ClaimTab, FundTab
from protocols.ledger.semantics import SUPPORTED
from protocols.ledger.state import EconomyState

HOUR_PRICE = 11_520
"""The credits for an hour of 32 cores, at the default price."""
EVEN = (1, 1, 1, 1, 1)
UNEVEN = (1, 1, 1, 1, 12)
"""Weights by which the friends use the machine. The first friend is the founder."""


class FriendsYear(NamedTuple):
    """A year's result: the share of the time that the machine worked, the first day on which a
    friend could not pay, and the fewest free credits that any friend had."""

    busy: float
    first_refusal: int | None
    poorest: int


class FriendsNetwork:
    """A network as `econode up` makes it, whose founder has `free` credits."""

    def __init__(self, free: int = credits.POOL_FREE) -> None:
        self.founder = make_private("founder")
        member = Member(compute_peer_id(self.founder.public), "", credits.FOUNDER_BOND, free)
        name = derive_network_name(self.founder.public)
        self.genesis = Genesis(name, CREATED_MS, (member,), semantics=SUPPORTED)
        committee = self.genesis.make_committee()
        self.state = EconomyState(self.genesis, committee, partial(check_receipt, committee))
        self.now_ms = CREATED_MS
        self.earned: dict[bytes, dict[bytes, int]] = {self.founder.public: {}}

    def order(self, signer: bytes, body: AnyBody) -> None:
        batch = make_batch(
            self.state,
            [(signer, body)],
            lambda key, x: hashlib.sha256(key + schema.encode(x)).digest(),
        )
        for fact in self.state.execute(self.state.position + 1, self.now_ms, bytes(32), batch):
            for account, earned in self.earned.items():
                returns.add_work_payments(earned, fact, account)

    def get_free(self, key: PrivateKey) -> int:
        return self.state.stake.get(key.public, "free")

    def invite(self, name: str) -> PrivateKey:
        key = make_private(name)
        self.earned[key.public] = {}
        amount = credits.limit_invitation(choose_credits(self.genesis), self.get_free(self.founder))
        self.order(self.founder.public, Transfer(key.public, amount))
        return key

    def buy(
        self, buyer: PrivateKey, seller: PrivateKey, price: int, *, on_account: bool = False
    ) -> bool:
        """Pay for work, through a tab or on account. Returns whether the seller got the price."""
        before = self.get_free(seller)
        if on_account:
            self.order(buyer.public, Prepay(seller.public, accounts.PURPOSE, price))
            return self.get_free(seller) > before
        self.order(buyer.public, FundTab(seller.public, price))
        cover = read_cover(self.state.books, buyer.public, seller.public)
        if not cover.escrowed:
            return False
        committee = self.state.committee
        terms = TabTerms(committee.network, committee.id, buyer.public, seller.public, cover.tab)
        self.order(
            seller.public, ClaimTab(buyer.public, terms.sign(buyer, 1, cover.credits * MICRO))
        )
        return self.get_free(seller) > before

    def end_day(self, daily_ppm: int) -> None:
        self.now_ms += returns.DAY_MS
        for account, earned in self.earned.items():
            for payment in returns.plan_returns(self.state.books, account, earned, daily_ppm):
                self.order(account, payment)


def live_year(
    pool: FriendsNetwork, weights: Sequence[int], seed: int, daily_ppm: int | None = None
) -> FriendsYear:
    """Run two jobs of one to seven hours a day. A quarter are on account, as when the founder's
    laptop sleeps. Without `daily_ppm`, the network's default return flow applies."""
    rng = random.Random(f"friends/{seed}")
    seller = pool.invite("seller")
    friends = [pool.founder, *(pool.invite(f"friend{n}") for n in range(1, len(weights)))]
    share = credits.choose_return_ppm(pool.genesis) if daily_ppm is None else daily_ppm
    worked = 0
    first_refusal = None
    poorest = min(map(pool.get_free, friends))
    for day in range(1, 366):
        for buyer in rng.choices(friends, weights, k=2):
            hours = rng.randint(1, 7)
            if pool.buy(buyer, seller, hours * HOUR_PRICE, on_account=rng.random() < 0.25):
                worked += hours
            else:
                first_refusal = first_refusal or day
            poorest = min(poorest, pool.get_free(buyer))
        pool.end_day(share)
    return FriendsYear(worked / (365 * 24), first_refusal, poorest)


def _print_years() -> None:
    for name, weights in (("even", EVEN), ("uneven", UNEVEN)):
        print(name, "defaults", live_year(FriendsNetwork(), weights, 1))
        print(name, "no return flow", live_year(FriendsNetwork(), weights, 1, 0))
        print(name, "earlier defaults", live_year(FriendsNetwork(credits.FOUNDER_FREE), weights, 1))


if __name__ == "__main__":
    _print_years()
