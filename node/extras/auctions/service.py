"""Opens auctions, bids in them and looks them up in one committee, on behalf of the HTTP API.

A refused operation still costs a fee. So requests are checked against this node's copy of the
state, and rejected before anything is sent if the committee would refuse them.
"""

from collections.abc import Sequence

import trio

from crdt.auctions import AuctionRow
from crdt.facts import AuctionBegan, AuctionEnded, Fact, decode_fact
from crdt.facts.auctions import AuctionTerms, Bundles, Lot
from identity.keys import parse_peer_id
from node.extras.auctions import schemas
from node.extras.auctions.bidder import Bidder
from node.extras.auctions.certificates import make_result_file
from node.extras.auctions.collector import fetch_delivery, read_deliveries
from node.extras.auctions.descriptions import (
    Known,
    describe,
    describe_summary,
    parse_bundles,
)
from node.grants.makers import check_auction
from node.ledger.ledger import FactRow
from node.pbft.account import SubmittedOperation
from node.place import Place
from node.problem import Problem, ambiguous, not_found
from node.schemas.refusals import explain_reason
from node.services.log_news import LogNews
from node.services.orders import explained, finish, order
from protocols.auction.bundles import find_fault
from protocols.extras.plan_auctions import make_acceptance
from protocols.ledger.auction_model import OPEN_PHASES, Agreement, AuctionView, compute_auction_id
from protocols.ledger.auctions.bids import check_seal
from protocols.ledger.auctions.phases import check_bidder, check_cancelling
from protocols.ledger.auctions.terms import (
    check_terms,
    compute_bid_deposit,
    compute_budget,
    compute_seller_deposit,
    count_awards_max,
)
from protocols.ledger.operations.auctions import (
    AcceptDelivery,
    CancelAuction,
    CommitAuctionBid,
    Deliver,
    OpenAuction,
    PlaceBid,
)

WORDS_MAX = 512
"""The most ledger events of one kind that `show` reads for an auction. It exceeds the limit on an
auction's bidders, so no bidder is missed.
"""
_WORDS = (
    *("auction_began", "auction_bid_committed", "auction_bid_revealed", "bid_placed"),
    *("auction_ended", "delivered", "delivery_ended"),
)

SPREAD_SECONDS_MAX = 10.0


class AuctionService:
    """Opens auctions, bids in them and looks them up in one committee, on behalf of the HTTP API.

    NodeService's conventions apply. Methods that name an auction raise the problems `not-found` and
    `ambiguous`. Methods that change something add `auction-closed`, and the reasons in
    docs/spec/protocol-operations.md with `-` for `_`.
    """

    def __init__(self, place: Place, bidder: Bidder, news: LogNews) -> None:
        self._place = place
        self._node = place.node
        self._bidder = bidder
        self._news = news
        self._me = place.node.key.public

    # --- reading --------------------------------------------------------------------------------

    async def list(
        self, state: schemas.AuctionState | None, mine: bool, limit: int, cursor: str | None
    ) -> schemas.AuctionPage:
        """Return a page of auctions; with `mine`, only those that this account opened."""
        await self._node.ledger.flush()
        rows = await self._node.ledger.read_auctions(
            self._place.id,
            count_max=limit,
            after=bytes.fromhex(cursor) if cursor else None,
            state=state,
            opener=self._me if mine else None,
        )
        following = rows[-1].auction.hex() if len(rows) == limit else None
        return schemas.AuctionPage(auctions=tuple(map(describe_summary, rows)), next=following)

    async def show(self, prefix: str) -> schemas.Auction:
        row = await self._find(prefix)
        state = self._place.chain.state
        view = state.get_auction(row.auction)
        facts, position = await self._read_words(row.auction)
        terms = next(
            (fact.terms for fact in facts if isinstance(fact, AuctionBegan | AuctionEnded)),
            None if view is None else view.terms,
        )
        if terms is None:
            raise Problem(
                "not-held",
                f"auction {row.auction.hex()[:16]} ended in a part of the log that this node"
                " skipped while catching up",
                remedy="ask another node",
                status=409,
            )
        quote = state.quote(row.auction, self._me, self._place.estimate_agreed_ms())
        own = self._bidder.list_sealed().get(row.auction, ())
        return describe(Known(row, terms, facts, view, own, quote, position))

    async def certificate(self, prefix: str, wait: bool) -> bytes:
        """Return a file that proves the auction's result; with `wait`, once it is certified.

        Problems: no-result, and without `wait` not-certified.
        """
        row = await self._find(prefix)
        results = await self._read_kind(row.auction, "auction_ended")
        if not results:
            raise Problem(
                "no-result",
                f"auction {row.auction.hex()[:16]} has no result: it is {row.state}",
                remedy="`econode auction show` shows its progress",
                status=409,
            )
        if self._place is not self._node.main:
            raise Problem(
                "not-the-founding-committee",
                "only auctions of the founding committee (the network's first, `main`) can be"
                " proven in one file",
                remedy="for other committees, use: econode ledger export",
                status=409,
            )
        if wait:
            await self._news.wait_certified(results[0].position)
        await self._node.ledger.flush()
        return await trio.to_thread.run_sync(
            make_result_file, self._node.home.ledger_path, self._node.genesis, row.auction.hex()
        )

    async def result(self, prefix: str, winner: str | None) -> bytes:
        """Download the file that the auction's seller delivered, to `winner` if there are several.
        Problems: not-delivered, no-file, delivery-unavailable.
        """
        row = await self._find(prefix)
        key = None if winner is None else parse_peer_id(winner)
        found = await read_deliveries(self._place, row.auction)
        found = [each for each in found if key in (None, each.winner)]
        if not found:
            raise explain_reason(
                "not_delivered", f"nothing was delivered: the auction is {row.state}"
            )
        if len(found) > 1:
            raise _name_winner(len(found))
        if found[0].blob is None:
            raise Problem(
                "no-file",
                "the auctioned item has nothing to download, since it was delivered without a"
                f" file: {found[0].note}",
                remedy="follow the seller's note, or ask the seller",
                status=409,
            )
        return await fetch_delivery(self._place, found[0])

    # --- changing -------------------------------------------------------------------------------

    async def open(self, wanted: schemas.AuctionOrder) -> schemas.AuctionOpened:
        terms = _parse_terms(wanted)
        rules = self._place.chain.state.parameters
        with explained():
            check_terms(rules, self._me, terms)
        deposit = compute_seller_deposit(rules, terms) * count_awards_max(terms)
        self._require_free(compute_budget(terms) + deposit)
        ordered = await order(self._place, OpenAuction(terms))
        nonce = ordered.request.operation.nonce
        network = self._node.network
        id_ = compute_auction_id(network, self._place.id, self._me, nonce)
        began = next(
            fact for fact in ordered.facts if isinstance(fact, AuctionBegan) and fact.auction == id_
        )
        return schemas.AuctionOpened(
            auction=id_.hex(), position=ordered.position, deadline_ms=began.deadline_ms
        )

    async def bid(self, prefix: str, wanted: schemas.AuctionBidOrder) -> schemas.AuctionBidDone:
        row = await self._find(prefix)
        view = self._get_open(row)
        bundles = parse_bundles(view.terms, wanted)
        self._check_bidder(view, is_pass=not bundles)
        if not bundles:
            return await self._pass(view)
        self._check_bundles(view, bundles)
        price = bundles[0].price
        if view.stage == "auction_commit":
            seal = self._bidder.trader.compute_seal(view.auction, bundles)
            self._require_free(compute_bid_deposit(self._place.chain.state.parameters, view.terms))
            ordered = await self._bidder.bid(
                CommitAuctionBid(view.auction, seal), view.auction, bundles
            )
            return _describe_bid(view, "sealed", await finish(self._place, ordered))
        now_ms = self._place.estimate_agreed_ms()
        self._check_open_price(view, price, now_ms)
        if view.stage == "auction_bid":
            ordered = await order(self._place, PlaceBid(view.auction, price))
            return _describe_bid(view, "placed", ordered)
        body = make_acceptance(self._place.chain.state, view.auction, self._me, price, now_ms)
        return _describe_bid(view, "accepted", await order(self._place, body))

    async def cancel(self, prefix: str) -> schemas.AuctionSummary:
        view = self._get_open(await self._find(prefix))
        with explained():
            check_cancelling(self._place.chain.state.books, self._me, view.auction)
        check_auction(self._place, view.auction, is_opener=True)
        await order(self._place, CancelAuction(view.auction))
        return describe_summary(await self._find(view.auction.hex()))

    async def deliver(
        self, prefix: str, wanted: schemas.AuctionDeliverOrder
    ) -> schemas.AuctionAward:
        view = self._get_open(await self._find(prefix))
        sells = view.terms.direction == "forward"
        agreement = self._choose_agreement(view, wanted.winner, is_opener=sells)
        check_auction(self._place, view.auction, is_opener=sells)
        if agreement.delivered:
            raise explain_reason("already_delivered")
        if view.stage != "auction_delivery":
            raise explain_reason("too_late")
        blob = None if wanted.blob is None else bytes.fromhex(wanted.blob)
        winner = agreement.award.winner
        if blob is not None:
            await self._spread(blob)
        await order(self._place, Deliver(view.auction, winner, blob, wanted.note))
        return await self._show_award(view, winner)

    async def accept(self, prefix: str, wanted: schemas.AuctionAcceptOrder) -> schemas.AuctionAward:
        view = self._get_open(await self._find(prefix))
        buys = view.terms.direction == "reverse"
        agreement = self._choose_agreement(view, wanted.winner, is_opener=buys)
        check_auction(self._place, view.auction, is_opener=buys)
        if not agreement.delivered:
            raise explain_reason("not_delivered")
        winner = agreement.award.winner
        await order(self._place, AcceptDelivery(view.auction, winner, wanted.paid_ppm))
        return await self._show_award(view, winner)

    # --- checks -------------------------------------------------------------------------------

    def _get_open(self, row: AuctionRow) -> AuctionView:
        """The auction's current state. Raises Problem if it has ended."""
        view = self._place.chain.state.get_auction(row.auction)
        if view is None:
            raise explain_reason("auction_closed", f"auction {row.auction.hex()[:16]} has ended")
        return view

    def _check_bidder(self, view: AuctionView, *, is_pass: bool) -> None:
        if view.stage not in OPEN_PHASES:
            raise explain_reason("too_late", "no more bids are accepted in this auction")
        books = self._place.chain.state.books
        auction = books.auctions[view.auction]
        with explained():
            if view.stage == "auction_commit":
                check_seal(books, auction, self._me, is_pass=is_pass)
            else:
                check_bidder(books, auction, self._me)

    def _check_bundles(self, view: AuctionView, bundles: Bundles) -> None:
        terms = view.terms
        rules = self._place.chain.state.parameters
        fault = find_fault(terms, bundles, rules.auction_bundles_max)
        if fault is not None:
            raise explain_reason(fault)
        for bundle in bundles:
            limit = sum(terms.lots[index].limit for index in bundle.lots)
            forward = terms.direction == "forward"
            beyond = bundle.price < limit if forward else bundle.price > limit
            if beyond and view.stage != "auction_accept":
                least = f"at least {limit}" if forward else f"at most {limit}"
                raise explain_reason("price_out_of_range", f"the bid must be {least}")

    def _check_open_price(self, view: AuctionView, price: int, now_ms: int) -> None:
        state = self._place.chain.state
        terms = view.terms
        if view.standing == self._me:
            raise explain_reason("already_best")
        quote = state.quote(view.auction, self._me, now_ms)
        forward = terms.direction == "forward"
        english = view.stage == "auction_bid"
        if quote is None:
            raise explain_reason("bid_too_small", "the best bid can no longer be beaten")
        if english and (price < quote if forward else price > quote):
            raise explain_reason("bid_too_small", f"a winning bid now needs a price of {quote}")
        if not english and (price < quote if forward else price > quote):
            raise explain_reason(
                "price_beyond_limit",
                f"the price is {quote} now in this Dutch auction, which is worse than the price"
                " that you gave",
            )
        pays = price if english else quote
        deposit = pays if forward else compute_bid_deposit(state.parameters, terms)
        self._require_free(deposit)

    def _require_free(self, amount: int) -> None:
        state = self._place.chain.state
        if state.stake.get(self._me, "free") < amount + state.parameters.operation_fee:
            raise explain_reason(
                "insufficient_credits",
                f"the bid reserves {amount} credits, and this account has too few spendable"
                " credits for that and the fee",
            )

    def _choose_agreement(
        self, view: AuctionView, winner: str | None, *, is_opener: bool
    ) -> Agreement:
        """Find the sale in an auction that is to be delivered or accepted, and check that this
        account is the party that may do so. Raises Problem.
        """
        key = None if winner is None else parse_peer_id(winner)
        if not is_opener:
            key = self._me if key is None else key
        elif view.opener != self._me:
            raise explain_reason("not_yours")
        found = [each for each in view.agreements if key in (None, each.award.winner)]
        if not found:
            raise explain_reason("no_agreement")
        if len(found) > 1:
            raise _name_winner(len(found))
        if not is_opener and found[0].award.winner != self._me:
            raise explain_reason("not_yours")
        return found[0]

    # --- helpers --------------------------------------------------------------------------------

    async def _spread(self, blob: bytes) -> None:
        """Copy a delivered file to committee members, so that the buyer can fetch it even when it
        has no connection to this node.
        """
        blobs = self._node.blobs
        committee = self._place.committee
        others = [key for key in committee.members if key != self._me]
        if blobs.store.store.has(blob):
            with trio.move_on_after(SPREAD_SECONDS_MAX):
                size = blobs.store.store.size(blob)
                await blobs.push(blob, size, others, committee.f + 1)

    async def _pass(self, view: AuctionView) -> schemas.AuctionBidDone:
        if view.stage != "auction_commit":
            raise explain_reason("not_asked")
        ordered = await order(self._place, CommitAuctionBid(view.auction, None))
        return _describe_bid(view, "passed", ordered)

    async def _show_award(self, view: AuctionView, winner: bytes) -> schemas.AuctionAward:
        shown = await self.show(view.auction.hex())
        wanted = [award for award in shown.awards if parse_peer_id(award.winner) == winner]
        return wanted[0]

    async def _find(self, prefix: str) -> AuctionRow:
        """Find an auction by a prefix of its id, after flushing the ledger. Raises Problem."""
        await self._node.ledger.flush()
        rows = await self._node.ledger.find_auctions(self._place.id, prefix)
        if not rows:
            raise not_found("auction", prefix, "`econode auction list` shows all auctions")
        if len(rows) > 1:
            raise ambiguous("auctions", prefix)
        return rows[0]

    async def _read_words(self, auction: bytes) -> tuple[tuple[Fact, ...], int | None]:
        """Read an auction's ledger events in order, and the log position of its result."""
        found: dict[tuple[int, int], Fact] = {}
        position: int | None = None
        for kind in _WORDS:
            rows = await self._read_kind(auction, kind)
            found.update({(row.position, row.item): decode_fact(row.data) for row in rows})
            if kind == "auction_ended" and rows:
                position = rows[0].position
        return tuple(found[slot] for slot in sorted(found)), position

    async def _read_kind(self, auction: bytes, kind: str) -> Sequence[FactRow]:
        return await self._node.ledger.read_facts(
            self._place.id, count_max=WORDS_MAX, kind=kind, task=auction, newest_first=True
        )


def _name_winner(count: int) -> Problem:
    return Problem(
        "ambiguous",
        f"{count} winners have an agreement (a sale to complete) in this auction",
        where="winner",
        remedy="choose one: --winner PEERID",
    )


def _parse_terms(wanted: schemas.AuctionOrder) -> AuctionTerms:
    """Convert an API request into auction terms. Raises InvalidPeerId or Problem."""
    lots = tuple(
        Lot(lot.name, lot.limit, lot.text, None if lot.blob is None else bytes.fromhex(lot.blob))
        for lot in wanted.lots
    )
    bidders = tuple(sorted(parse_peer_id(peer) for peer in wanted.bidders))
    plain = {name: getattr(wanted, name) for name in AuctionTerms.__struct_fields__}
    return AuctionTerms(**{**plain, "lots": lots, "bidders": bidders})


def _describe_bid(
    view: AuctionView, said: str, ordered: SubmittedOperation
) -> schemas.AuctionBidDone:
    return schemas.AuctionBidDone(
        auction=view.auction.hex(),
        said=said,  # type: ignore[arg-type]
        position=ordered.position,
        operation=ordered.request.digest.hex(),
    )
