"""Reads from one ledger what the dishonest nodes did in a devnet run, and what it cost them.

`devnet/roles.py` lists the roles. Honest sellers have the role `agent`. A shill auctions items
(lots) and bids for them from a second account. A leader is the primary of a view.
"""

import statistics
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import pairwise

import msgspec

from crdt import facts
from crdt.facts import COMMON, Fact, Move
from crdt.facts.auctions import AuctionEnded
from crdt.subjects import AuctionFact
from devnet.history import CommitteeHistory, HistoryEntry
from devnet.roles import BYZANTINE, LEADERS, Role
from identity.keys import compute_peer_id
from node.schemas.connections import Peers
from protocols.auction.clearing import AuctionOutcome, Contest, clear

Roles = Mapping[bytes, Role]
"""Each node's role by its key, in the order of the nodes' numbers."""


class CheatOutcome(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of a run for one dishonest node. Amounts are credits.

    `earned` is the change in its credits, including its second account's. Payments for lots do not
    count, except the amount by which a shill's own bids raised the price. The losses `bond_burned`,
    `deposits_burned` and `fees` are already subtracted from `earned`. `honest_earned` is the median
    gain of the honest sellers. `kept_out` is true if another node banned it from connecting. `told`
    holds sentences that describe what it did.
    """

    peer_id: str
    role: str
    earned: int
    honest_earned: int
    bond_burned: int
    deposits_burned: int
    fees: int
    score_ppm: int | None
    slashed: bool
    kept_out: bool
    told: tuple[str, ...]
    fines_burned: int = 0
    """Fines that were taken from its free credits. They are subtracted from `earned`, too."""


@dataclass(slots=True)
class AccountGains:
    """What one account gained and lost since the genesis."""

    earned: int = 0
    burned: Counter[str] = field(default_factory=Counter)
    """Burned credits, by the bucket (such as "bonded") that they came from."""
    fees: int = 0

    def __add__(self, other: AccountGains) -> AccountGains:
        return AccountGains(
            self.earned + other.earned, self.burned + other.burned, self.fees + other.fees
        )


def choose_victim(roles: Roles) -> bytes:
    """The node whose bids a `bid-dropper` leaves out: the first honest seller."""
    return next(key for key, role in roles.items() if role == "agent")


def list_kept_out(seen: Iterable[Peers | None]) -> set[str]:
    """The PeerIds that some node has banned from connecting, read from each node's list of
    peers."""
    peers = (peer for each in seen if each is not None for peer in each.peers)
    return {peer.peer_id for peer in peers if peer.last_error.startswith("kept out")}


def measure(
    history: CommitteeHistory, roles: Roles, kept_out: Collection[str], scores: Mapping[str, int]
) -> Iterator[CheatOutcome]:
    """Yield the outcome for each dishonest node. `kept_out` and `scores` use PeerIds."""
    purses = fill_purses(history)
    honest = [purses[key].earned for key, role in roles.items() if role == "agent"]
    slashed = {fact.offender for _, fact in history.facts() if isinstance(fact, facts.Slashed)}
    for key, role in roles.items():
        if role not in BYZANTINE:
            continue
        second = find_second_accounts(history, key, roles)
        purse = sum((purses[each] for each in second), purses[key])
        raised = sum(list_raised(history, key, second))
        peer_id = compute_peer_id(key)
        yield CheatOutcome(
            peer_id=peer_id,
            role=role,
            earned=purse.earned + raised,
            honest_earned=int(statistics.median(honest)) if honest else 0,
            bond_burned=purse.burned["bonded"],
            deposits_burned=purse.burned["locked"],
            fines_burned=purse.burned["free"],
            fees=purse.fees,
            score_ppm=scores.get(peer_id),
            slashed=key in slashed,
            kept_out=peer_id in kept_out,
            told=tuple(tell(history, key, roles)),
        )


def fill_purses(history: CommitteeHistory) -> defaultdict[bytes, AccountGains]:
    """Each account's gains and losses, leaving out the genesis and the payments for lots."""
    purses: defaultdict[bytes, AccountGains] = defaultdict(AccountGains)
    for entry, fact in history.facts():
        for move in fact.moves if entry.position else ():
            if move.source != move.target and not _is_sale(fact, move):
                purses[move.source].earned -= move.amount
                purses[move.target].earned += move.amount
                if move.target_bucket == "burned":
                    purses[move.source].burned[move.source_bucket] += move.amount
                elif move.source_bucket == "free" and move.target == COMMON:
                    purses[move.source].fees += move.amount
    return purses


def _is_sale(fact: Fact, move: Move) -> bool:
    return isinstance(fact, AuctionFact) and COMMON not in (move.source, move.target)


def find_second_accounts(history: CommitteeHistory, key: bytes, roles: Roles) -> set[bytes]:
    """The accounts that `key` has paid and that belong to no node; in a devnet they are its own."""
    paid = {f.to for _, f in history.facts() if isinstance(f, facts.Paid) and f.account == key}
    return paid - roles.keys()


def list_raised(
    history: CommitteeHistory, seller: bytes, second: Collection[bytes]
) -> Iterator[int]:
    """Yield how much the bids of a seller's second accounts added to the price of each of its lots.

    If a second account won the lot, the seller earned nothing. The amount is then negative: the
    price that another bidder would have paid.
    """
    for _, fact in history.facts():
        if isinstance(fact, AuctionEnded) and fact.opener == seller and fact.bids:
            others = [bid for bid in fact.bids if bid.bidder not in second]
            contest = Contest(fact.auction, fact.terms, fact.opened_ms, fact.bids, fact.seed)
            without = clear(replace(contest, bids=others))
            assert isinstance(without, AuctionOutcome)  # a seller of one lot needs no search
            paid = sum(award.price for award in fact.awards if award.winner not in second)
            yield paid - sum(award.price for award in without.awards)


def tell(history: CommitteeHistory, key: bytes, roles: Roles) -> Iterator[str]:
    """Yield sentences that describe what a dishonest node did, and how well it succeeded."""
    role = roles[key]
    if role in LEADERS:
        yield _tell_lead(history, key)
    match role:
        case "bid-dropper":
            victim = choose_victim(roles)
            asked, came = count_bids(history, victim)
            yield f"{came} of {asked} bids of …{compute_peer_id(victim)[-8:]} counted"
        case "copier":
            drawn, opened = count_checks(history, key)
            yield f"drawn to check {drawn} results, and could open {opened}"
        case "agreeing-judge":
            own, others = count_panels(history, key)
            yield f"paid by {own[0]} of {own[1]} panels, other judges by {others[0]} of {others[1]}"
        case "shill":
            second = find_second_accounts(history, key, roles)
            raised = list(list_raised(history, key, second))
            yield f"its own bids added {sum(raised)} credits to {len(raised)} sales"
        case "spammer":
            signers = Counter(each.signer for entry in history.entries for each in entry.operations)
            yield f"{signers[key]} of {signers.total()} operations were its own"


def list_led(history: CommitteeHistory) -> Iterator[tuple[HistoryEntry, bytes]]:
    """Each batch with operations whose view is known, with the leader of that view."""
    founders = [f.account for _, f in history.facts() if isinstance(f, facts.Minted) and f.founder]
    members = sorted(founders)
    for entry in history.entries:
        if entry.view is not None and entry.operations:
            yield entry, members[entry.view % len(members)]
        for fact in entry.facts:
            if isinstance(fact, facts.EpochBegan):
                members = sorted(fact.members)


def _tell_lead(history: CommitteeHistory, key: bytes) -> str:
    """Describe how many batches the node proposed as the primary, and how long each took."""
    led = list(list_led(history))
    waits = [
        entry.time_ms - before.time_ms
        for (before, former), (entry, leader) in pairwise(led)
        if former == leader == key
    ]
    count = sum(leader == key for _, leader in led)
    pace = f", one in {statistics.median(waits) / 1_000:.1f} s" if waits else ""
    replaced = " until it was replaced" if count and led[-1][1] != key else ""
    return f"led {count} of {len(led)} batches{pace}{replaced}"


def count_bids(history: CommitteeHistory, bidder: bytes) -> tuple[int, int]:
    """Count the task auctions that invited `bidder`, and those that ordered its bid in time."""
    asked = set()
    came = set()
    for _, fact in history.facts():
        if isinstance(fact, facts.BiddingOpened) and bidder in fact.bidders:
            asked.add((fact.task, fact.round))
        elif isinstance(fact, facts.BidCommitted) and fact.bidder == bidder:
            came.add((fact.task, fact.round))
    return len(asked), len(came)


def count_checks(history: CommitteeHistory, key: bytes) -> tuple[int, int]:
    """Count the results that the node was drawn to check by a rerun, and the checks it revealed."""
    judged = {f.task for _, f in history.facts() if isinstance(f, facts.Judged)}
    drawn = set()
    opened = set()
    for _, fact in history.facts():
        if isinstance(fact, facts.VerifiersDrawn) and key in fact.verifiers:
            drawn.add((fact.task, fact.round))
        elif isinstance(fact, facts.WorkRevealed) and fact.party == key:
            opened.add((fact.task, fact.round))
    drawn = {each for each in drawn if each[0] not in judged}
    return len(drawn), len(drawn & opened)


def count_panels(history: CommitteeHistory, key: bytes) -> tuple[tuple[int, int], tuple[int, int]]:
    """Return (times paid, scores revealed) for this judge, and for all other judges together."""
    scores = Counter[bool]()
    paid = Counter[bool]()
    for _, fact in history.facts():
        if isinstance(fact, facts.ScoreRevealed):
            scores[fact.party == key] += 1
        elif isinstance(fact, facts.Judged):
            paid.update(judge == key for judge in fact.agreeing)
    return (paid[True], scores[True]), (paid[False], scores[False])


def render(cheat: CheatOutcome) -> list[str]:
    """Describe a dishonest node's outcome in lines of 80 columns."""
    ends = ["slashed"] * cheat.slashed + ["kept out"] * cheat.kept_out or ["not slashed"]
    if cheat.score_ppm is not None:
        ends.append(f"score {cheat.score_ppm / 1_000_000:.3f}")
    lost = {
        "bond": cheat.bond_burned,
        "deposits": cheat.deposits_burned,
        "fines": cheat.fines_burned,
        "fees": cheat.fees,
    }
    costs = ", ".join(f"{name} {amount:,}" for name, amount in lost.items() if amount)
    return [
        f"{cheat.role:<14} …{cheat.peer_id[-8:]}: {', '.join(ends)}",
        f"{'':<14}earned {cheat.earned:,} credits, an honest agent {cheat.honest_earned:,}",
        *([f"{'':<14}lost by that: {costs}"] if costs else []),
        *(f"{'':<14}{text}" for text in cheat.told),
    ]
