"""Plans an account's bids in general auctions from its standing orders (`StandingOrder`s), and
reveals its sealed bids.

Salts are derived from the account's secret. The caller passes in the sealed bids, and stores each
on disk before it sends the commitment: a bid made by hand cannot be computed again, and a bidder
that cannot reveal its bid loses the deposit.

A general auction trades lots (named items), not tasks. A bid prices one or more bundles, each a set
of lots. A sealed bid is first submitted as a salted hash, its commitment. In an english auction
bids outdo each other openly; in a dutch one the price moves by the clock until somebody accepts it.
"""

import hmac
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from crdt.facts.auctions import AuctionPhase, BundleBid
from protocols.agents.inventories import find_word
from protocols.agents.strategies import Decision, SeededChance, View, Worth
from protocols.auction.commit_reveal import compute_auction_commitment
from protocols.extras.wants import StandingOrder, find_want
from protocols.ledger.auction_model import OPEN_PHASES, AuctionView
from protocols.ledger.auctions.terms import compute_bid_deposit, count_bidders_max
from protocols.ledger.operations.auctions import (
    AcceptPrice,
    CommitAuctionBid,
    PlaceBid,
    RevealAuctionBid,
)
from protocols.ledger.operations.operation import AnyBody, Operation
from protocols.ledger.state import EconomyState
from protocols.pbft.committee import Committee

Bundles = tuple[BundleBid, ...]
SealedBids = Mapping[bytes, Collection[Bundles]]
"""The account's sealed bids, by auction. An auction has several if the account sent several
commitments and does not know which one the committee executed.
"""
Reserved = Mapping[tuple[bytes, str], int]
"""The units of a want that pending bids have reserved, by auction and name of the want."""
Said = tuple[AuctionPhase, bytes]
"""The phase and the auction that a submitted operation answers."""


@dataclass(frozen=True, slots=True)
class Act:
    """An operation to submit now. If it is a bid, it bids `bundles` for the standing order `want`,
    and locks `deposit` credits; the caller must store `bundles` and `want` before sending it.
    """

    auction: bytes
    body: AnyBody
    bundles: Bundles = ()
    want: StandingOrder | None = None
    deposit: int = 0


@dataclass(slots=True)
class AuctionPlan:
    """The operations to submit now, and the agreed time at which to plan again because a dutch
    auction's price will have become acceptable.
    """

    acts: list[Act] = field(default_factory=list)
    wake_ms: int | None = None


@dataclass(frozen=True, slots=True)
class AuctionTrader:
    """Plans one account's bids in one committee.

    If `passes` is set, the account explicitly declines to bid in auctions that invite it but offer
    nothing that it wants, so that they need not wait for it.
    """

    committee: Committee
    me: bytes
    secret: bytes
    wants: tuple[StandingOrder, ...] = ()
    passes: bool = False

    def plan(
        self,
        state: EconomyState,
        sealed: SealedBids,
        left: Mapping[str, int],
        now_ms: int,
        pending: Sequence[Operation] = (),
        reserved: Reserved | None = None,
    ) -> AuctionPlan:
        """Plan the reveals and bids that are due.

        `left`: the units that each want may still trade, by name. `now_ms`: the expected agreed
        time of the next batch. `pending`: own operations that are not executed yet; they are not
        submitted again. `reserved`: units missing from `left` that a further bid in the same
        auction may use, as after a refused first bid.
        """
        submitted = {
            response for operation in pending if (response := find_word(operation)) is not None
        }
        plan = AuctionPlan()
        plan.acts += self._plan_reveals(state, sealed, submitted)
        self._plan_bids(state, dict(left), reserved or {}, now_ms, submitted, plan)
        return plan

    def compute_seal(self, auction: bytes, bundles: Bundles) -> bytes:
        """The commitment of a bid by this account."""
        committee = self.committee
        priced = [(bundle.lots, bundle.price) for bundle in bundles]
        salt = self.derive(auction, "salt")
        return compute_auction_commitment(
            committee.network, committee.id, auction, self.me, priced, salt
        )

    def derive(self, auction: bytes, kind: str) -> bytes:
        """HMAC-SHA256 of the auction under the secret; `kind` is "salt" or "rng"."""
        return hmac.digest(self.secret, b"auction" + auction + kind.encode(), "sha256")

    # --- revealing sealed bids ------------------------------------------------------------------

    def _plan_reveals(
        self, state: EconomyState, sealed: SealedBids, submitted: set[Said]
    ) -> Iterator[Act]:
        for duty in state.auction_duties(self.me):
            if duty.kind != "reveal" or (duty.phase, duty.auction) in submitted:
                continue
            for bundles in sealed.get(duty.auction, ()):
                if self.compute_seal(duty.auction, bundles) == duty.commitment:
                    salt = self.derive(duty.auction, "salt")
                    yield Act(duty.auction, RevealAuctionBid(duty.auction, bundles, salt))
                    break

    # --- bidding --------------------------------------------------------------------------------

    def _plan_bids(
        self,
        state: EconomyState,
        units_left: dict[str, int],
        reserved: Reserved,
        now_ms: int,
        submitted: set[Said],
        plan: AuctionPlan,
    ) -> None:
        if not self.wants and not self.passes:
            return
        free_credits = state.stake.get(self.me, "free")
        for auction_view in state.auctions():
            is_open = auction_view.stage in OPEN_PHASES and not auction_view.overdue
            answered = (auction_view.stage, auction_view.auction) in submitted
            if not is_open or answered or not state.may_speak(auction_view.auction, self.me):
                continue
            bidders_max = count_bidders_max(
                state.parameters, auction_view.terms, state.committee.semantics
            )
            is_full = len(auction_view.bidders) >= bidders_max
            if auction_view.stage == "auction_commit" and is_full:
                continue  # the auction is full: a bid would be refused, and still cost a fee
            fee = state.parameters.operation_fee * (len(plan.acts) + 1)
            available = {
                name: units + reserved.get((auction_view.auction, name), 0)
                for name, units in units_left.items()
            }
            act = self._choose_bid_or_pass(
                state, auction_view, available, now_ms, free_credits - fee, plan
            )
            if act is not None:
                free_credits -= act.deposit
                plan.acts.append(act)
                if act.want is not None:
                    _reserve_units(units_left, act.want, act.bundles)

    def _choose_bid_or_pass(
        self,
        state: EconomyState,
        auction_view: AuctionView,
        units_left: dict[str, int],
        now_ms: int,
        free_credits: int,
        plan: AuctionPlan,
    ) -> Act | None:
        # If the account has bid here before (english auction), its units are already reserved, so
        # `units_left` does not limit a higher bid.
        limits = {} if self.me in auction_view.bidders else units_left
        match = find_want(self.wants, auction_view.terms, limits)
        if match is not None:
            want, worth = match
            decision = self._decide(state, auction_view, want, worth, now_ms, free_credits)
            act = self._make_act(state, auction_view, want, decision, now_ms, plan)
            if act is not None and act.deposit <= free_credits:
                return act
            if decision.bundles and act is None:
                return None  # a dutch auction: wait for a better price
        if (
            self.passes
            and self.me in auction_view.waiting
            and auction_view.stage == "auction_commit"
        ):
            return Act(auction_view.auction, CommitAuctionBid(auction_view.auction, None))
        return None

    def _decide(
        self,
        state: EconomyState,
        auction_view: AuctionView,
        want: StandingOrder,
        worth: tuple[Worth, ...],
        now_ms: int,
        free_credits: int,
    ) -> Decision:
        terms = auction_view.terms
        view = View(
            kind=terms.kind,
            direction=terms.direction,
            auction=auction_view.auction,
            worth=worth[: state.parameters.auction_bundles_max],
            margin_ppm=want.margin_ppm,
            pricing=terms.pricing,
            cap=terms.cap,
            rivals=len(terms.bidders) - 1 if terms.bidders else None,
            price=state.quote(auction_view.auction, self.me, now_ms),
            leads=auction_view.standing == self.me,
            free=free_credits,
        )
        return want.strategy.decide(view, SeededChance(self.derive(auction_view.auction, "rng")))

    def _make_act(
        self,
        state: EconomyState,
        auction_view: AuctionView,
        want: StandingOrder,
        decision: Decision,
        now_ms: int,
        plan: AuctionPlan,
    ) -> Act | None:
        bundles = decision.bundles
        terms = auction_view.terms
        auction = auction_view.auction
        if not bundles:
            return None
        price = bundles[0].price
        deposit = price
        if terms.direction == "reverse" or auction_view.stage == "auction_commit":
            deposit = compute_bid_deposit(state.parameters, terms)
        if auction_view.stage == "auction_commit":
            seal = self.compute_seal(auction, bundles)
            return Act(auction, CommitAuctionBid(auction, seal), bundles, want, deposit)
        if auction_view.stage == "auction_bid":
            return Act(auction, PlaceBid(auction, price), bundles, want, deposit)
        due_ms = self._find_acceptance_time(state, auction_view, price, now_ms)
        if due_ms is None:
            return None
        if due_ms <= now_ms:
            body = make_acceptance(state, auction, self.me, price, now_ms)
            return Act(auction, body, bundles, want, deposit)
        plan.wake_ms = due_ms if plan.wake_ms is None else min(plan.wake_ms, due_ms)
        return None

    def _find_acceptance_time(
        self, state: EconomyState, auction_view: AuctionView, limit: int, now_ms: int
    ) -> int | None:
        """The earliest time at which a dutch auction's price is `limit` or better for this account;
        None if that does not happen before the deadline.
        """
        earliest_ms = now_ms
        latest_ms = max(now_ms, auction_view.stage_deadline_ms - 1)

        def is_acceptable(time_ms: int) -> bool:
            price = state.quote(auction_view.auction, self.me, time_ms)
            if price is None:
                return False
            if auction_view.terms.direction == "forward":
                return price <= limit
            return price >= limit

        if not is_acceptable(latest_ms):
            return None
        while earliest_ms < latest_ms:
            middle_ms = (earliest_ms + latest_ms) // 2
            if is_acceptable(middle_ms):
                latest_ms = middle_ms
            else:
                earliest_ms = middle_ms + 1
        return earliest_ms


def make_acceptance(
    state: EconomyState, auction: bytes, me: bytes, worst: int, now_ms: int
) -> AcceptPrice:
    """The operation that accepts a dutch auction's price at `now_ms`. `worst` is the least
    favourable price that the account would accept.

    From version 5 of the rules on, the operation names the current price instead of `worst`. Under
    those rules, naming `worst` would accept an earlier and worse price.
    """
    quote = state.quote(auction, me, now_ms) if state.committee.rules.earliest_dutch else None
    return AcceptPrice(auction, quote or worst)


def count_units(bundles: Bundles) -> int:
    """The most lots that a bidder can win by these bundles, of which it wins at most one."""
    return max((len(bundle.lots) for bundle in bundles), default=0)


def _reserve_units(units_left: dict[str, int], want: StandingOrder, bundles: Bundles) -> None:
    units_left[want.name] = units_left.get(want.name, want.units_max) - count_units(bundles)
