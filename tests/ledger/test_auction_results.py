"""Auctions in the ledger: rows folded from facts, and the file that proves a result offline."""

import hashlib
from pathlib import Path

import pytest
import trio
from msgspec.structs import replace

from crdt.facts import AuctionEnded
from crdt.facts.auctions import AuctionTerms, BundleBid, Lot
from identity.errors import EconodeError
from node.extras.auctions.certificates import make_result_file
from node.ledger.audit.verify import verify_ledger
from node.ledger.ledger import Ledger
from node.ledger.rows import ExecutedBatch
from node.problem import Problem
from protocols.auction.commit_reveal import compute_auction_commitment
from protocols.auction.result_file import decode_result, encode_result, verify_result
from protocols.auction.verify import InvalidResult, verify_auction
from protocols.ledger.auction_model import compute_auction_id
from protocols.ledger.operations.auctions import (
    CommitAuctionBid,
    Deliver,
    OpenAuction,
    PlaceBid,
    RevealAuctionBid,
)
from protocols.ledger.proofs.light import StaleAnchor, make_anchor
from tests.ledger.network import CREATED_MS, MEMBERS, Network

SALT = hashlib.sha256(b"salt").digest()
PAID = (550, 551)
"""550 where the winner would win a tie, which follows from the digest of the genesis."""
SELLER, *BIDDERS = MEMBERS
PRICES = (400, 700, 550)
PAID = (550, 551)
"""What the winner pays: one credit more if it would lose a tie, by a hash of the network's id."""
NOW_MS = CREATED_MS + 60_000
DAY_MS = 86_400_000


def make_sale(network: Network) -> tuple[bytes, list[ExecutedBatch]]:
    """The batches of a Vickrey auction with a list of bidders, up to its delivery."""
    listed = tuple(sorted(key.public for key in BIDDERS))
    terms = AuctionTerms(
        kind="vickrey",
        direction="forward",
        lots=(Lot("a painting", 100, "oil on canvas"),),
        cap=1_000,
        bid_ms=4_000,
        reveal_ms=4_000,
        bidders=listed,
        delivery_ms=60_000,
        accept_ms=60_000,
    )
    committee = network.committee
    nonce = network.chain.state.next_nonce(SELLER.public)
    auction = compute_auction_id(network.id, committee.id, SELLER.public, nonce)
    batches = [network.order((SELLER, OpenAuction(terms)))]
    commits, reveals = [], []
    for key, price in zip(BIDDERS, PRICES, strict=True):
        seal = compute_auction_commitment(
            network.id, committee.id, auction, key.public, [(b"\0", price)], SALT
        )
        commits.append((key, CommitAuctionBid(auction, seal)))
        reveals.append((key, RevealAuctionBid(auction, (BundleBid(b"\0", price),), SALT)))
    batches += [network.order(*commits), network.order(*reveals)]
    winner = BIDDERS[1].public
    batches.append(network.order((SELLER, Deliver(auction, winner, None, "sent"))))
    return auction, batches


def make_english(network: Network, count: int = len(BIDDERS)) -> tuple[bytes, ExecutedBatch]:
    """An open auction with so many bids."""
    terms = AuctionTerms(
        kind="english",
        direction="forward",
        lots=(Lot("a boat", 1),),
        cap=1_000,
        bid_ms=4_000,
        increment=5,
    )
    nonce = network.chain.state.next_nonce(SELLER.public)
    auction = compute_auction_id(network.id, network.committee.id, SELLER.public, nonce)
    bids = [(BIDDERS[i % 3], PlaceBid(auction, 10 + 5 * i)) for i in range(count)]
    return auction, network.order((SELLER, OpenAuction(terms)), *bids)


NETWORK = Network()
GENESIS = NETWORK.make_genesis_batch()
AUCTION, SALE = make_sale(NETWORK)
BATCHES = [GENESIS, *SALE, make_english(NETWORK)[1]]
ANCHOR = make_anchor(NETWORK.genesis)


@pytest.fixture(scope="module")
def path(tmp_path_factory: pytest.TempPathFactory) -> Path:
    found = tmp_path_factory.mktemp("auctions") / "ledger.sqlite3"

    async def write() -> None:
        async with Ledger.open(found, NETWORK.id) as ledger:
            for batch in BATCHES:
                ledger.append(batch)
                if batch.position not in (0, 3):  # the entry of the result links to a later one
                    proof = NETWORK.certify(batch.entry)
                    ledger.put_certificate(batch.committee, batch.position, proof)

    trio.run(write)
    return found


@pytest.fixture(scope="module")
def data(path: Path) -> bytes:
    return make_result_file(path, NETWORK.genesis, AUCTION.hex()[:12])


async def test_the_ledger_knows_the_auctions(path):
    async with Ledger.open(path, NETWORK.id) as ledger:
        committee = NETWORK.committee.id
        sale = await ledger.get_auction(committee, AUCTION)
        assert (sale.state, sale.bids, sale.pending) == ("delivering", 3, 1)
        assert sale.price in PAID
        assert (sale.title, sale.winners) == ("a painting", BIDDERS[1].public)
        (english,) = await ledger.read_auctions(committee, count_max=9, state="bidding")
        assert (english.kind, english.bids, english.price) == ("english", 3, 20)
        assert await ledger.find_auctions(committee, AUCTION.hex()[:6]) == [sale]
        page = await ledger.read_auctions(committee, count_max=9, opener=SELLER.public)
        assert {row.auction for row in page} == {sale.auction, english.auction}
        assert await ledger.read_auctions_open(committee) == page
        rest = await ledger.read_auctions(committee, count_max=9, after=page[0].auction)
        assert rest == page[1:]


def test_the_whole_check_folds_them_again(path, tmp_path):
    assert verify_ledger(path, NETWORK.genesis).findings == []


async def test_a_fetched_state_has_them(path, tmp_path):
    begun, chunks, state = NETWORK.make_transfer()
    assert {row.auction for row in state.auctions} >= {AUCTION}
    file = tmp_path / "ledger.sqlite3"
    async with Ledger.open(file, NETWORK.id) as ledger:
        ledger.append(GENESIS)
        await ledger.keep_state(begun)
        for chunk in chunks:
            await ledger.keep_state(chunk)
        await ledger.begin(state)
    async with Ledger.open(file, NETWORK.id) as ledger:
        row = await ledger.get_auction(NETWORK.committee.id, AUCTION)
        assert (row.state, row.pending) == ("delivering", 1)
        assert row.price in PAID
    assert verify_ledger(file, NETWORK.genesis).findings == []


def test_the_file_proves_the_result(data):
    for anchor in (ANCHOR, None):
        found = verify_result(data, anchor, NOW_MS)
        assert isinstance(found.fact, AuctionEnded)
        assert found.fact.auction == AUCTION
        (award,) = found.fact.awards
        assert award.winner == BIDDERS[1].public
        assert award.price in PAID
        assert (found.proven.position, found.proven.certified_position) == (3, 4)


def test_any_altered_byte_proves_nothing(data):
    for index in range(len(data)):
        altered = bytearray(data)
        altered[index] ^= 1 << index % 8
        with pytest.raises(EconodeError):
            verify_result(bytes(altered), None, NOW_MS)
    for cut in (data[:-1], data + b"\0", b""):
        with pytest.raises(EconodeError):
            verify_result(cut, None, NOW_MS)


def test_whom_it_convinces(data):
    stranger = replace(ANCHOR, network=bytes(32))
    with pytest.raises(EconodeError):
        verify_result(data, stranger, NOW_MS)
    with pytest.raises(StaleAnchor):
        verify_result(data, ANCHOR, NOW_MS + 15 * DAY_MS)
    result = decode_result(data)
    assert verify_result(encode_result(result), ANCHOR, NOW_MS).network == NETWORK.id
    members = result.genesis.members[:2]
    forged = replace(result, genesis=replace(result.genesis, members=members))
    with pytest.raises(EconodeError):
        verify_result(encode_result(forged), None, NOW_MS)


def test_another_outcome_does_not_follow(data):
    fact = verify_result(data, None, 0).fact
    assert isinstance(fact, AuctionEnded)
    award = fact.awards[0]
    other = next(bid for bid in fact.bids if bid.bidder != award.winner)
    lies = [
        replace(fact, awards=(replace(award, price=award.price - 1),)),
        replace(fact, awards=(replace(award, winner=other.bidder),)),
        replace(fact, awards=()),
        replace(fact, gap_ppm=1),
        replace(fact, bids=tuple(bid for bid in fact.bids if bid.bidder != award.winner)),
        replace(fact, bids=fact.bids[::-1]),
        replace(fact, bids=(*fact.bids, other)),
        replace(fact, silent=(other.bidder,)),
        replace(fact, opener=other.bidder),
        replace(fact, terms=replace(fact.terms, cap=600)),
        replace(fact, terms=replace(fact.terms, bidders=fact.terms.bidders[1:])),
    ]
    for lie in lies:
        with pytest.raises(InvalidResult):
            verify_auction(lie)


def test_what_is_not_there_cannot_be_proven(path):
    for prefix, kind in (("ff" * 32, "not-found"), ("zz", "not-found")):
        with pytest.raises(Problem) as caught:
            make_result_file(path, NETWORK.genesis, prefix)
        assert caught.value.type == kind
