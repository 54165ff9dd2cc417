"""General auctions as records of the state file."""

import msgspec

from crdt.facts.auctions import AuctionAward, AuctionBid, AuctionPhase, AuctionTerms, BundleBid
from crdt.facts.solutions import ChosenBundle, SolutionProof
from protocols.ledger.auction_model import Agreement, Auction, SealedBid


class SealedBidRecord(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    bidder: bytes
    weight_ppm: int
    commitment: bytes | None
    bundles: tuple[BundleBid, ...] | None


class AgreementRecord(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    award: AuctionAward
    deposit: int
    delivered: bool


class AuctionRecord(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """`Auction` with its maps as lists: sorted, but `placed` in the order of the bids."""

    number: int
    id: bytes
    opener: bytes
    terms: AuctionTerms
    opened_ms: int
    escrow: int
    deposit: int
    stage: AuctionPhase
    stage_deadline_ms: int
    overdue: bool
    due_ms: int
    waiting: tuple[bytes, ...]
    inventories: tuple[tuple[bytes, tuple[bytes, ...]], ...]
    weights: tuple[tuple[bytes, int], ...]
    bids: tuple[SealedBidRecord, ...]
    placed: tuple[AuctionBid, ...]
    seed: bytes
    agreements: tuple[AgreementRecord, ...]
    solution: tuple[ChosenBundle, ...]
    proof: SolutionProof | None
    solvers: tuple[bytes, ...]


def dump_auction(auction: Auction) -> AuctionRecord:
    return AuctionRecord(
        number=auction.number,
        id=auction.id,
        opener=auction.opener,
        terms=auction.terms,
        opened_ms=auction.opened_ms,
        escrow=auction.escrow,
        deposit=auction.deposit,
        stage=auction.stage,
        stage_deadline_ms=auction.stage_deadline_ms,
        overdue=auction.overdue,
        due_ms=auction.due_ms,
        waiting=tuple(sorted(auction.waiting)),
        inventories=tuple(sorted(auction.inventories.items())),
        weights=tuple(sorted(auction.weights.items())),
        bids=tuple(
            SealedBidRecord(key, bid.weight_ppm, bid.commitment, bid.bundles)
            for key, bid in sorted(auction.bids.items())
        ),
        placed=tuple(auction.placed.values()),
        seed=auction.seed,
        agreements=tuple(
            AgreementRecord(agreement.award, agreement.deposit, agreement.delivered)
            for _, agreement in sorted(auction.agreements.items())
        ),
        solution=auction.solution,
        proof=auction.proof,
        solvers=tuple(sorted(auction.solvers)),
    )


def load_auction(record: AuctionRecord) -> Auction:
    fields = {name: getattr(record, name) for name in record.__struct_fields__}
    fields["waiting"] = dict.fromkeys(record.waiting)
    fields["inventories"] = dict(record.inventories)
    fields["solvers"] = dict.fromkeys(record.solvers)
    fields["weights"] = dict(record.weights)
    fields["bids"] = {
        bid.bidder: SealedBid(bid.weight_ppm, bid.commitment, bid.bundles) for bid in record.bids
    }
    fields["placed"] = {bid.bidder: bid for bid in record.placed}
    fields["agreements"] = {
        agreement.award.winner: Agreement(agreement.award, agreement.deposit, agreement.delivered)
        for agreement in record.agreements
    }
    return Auction(**fields)
