"""The invariants that must hold after every test run, whatever faults it had.

They are pure functions over the nodes' ledgers (`history.py`), shared by the devnet and the
simulator. Each returns the violations that it found. A ledger is a chain of entries, whose hashes
are called heads. An entry holds facts: records of changes, with the credits that they moved between
buckets (free, locked, escrow, ...). `executor` is the seller that runs a task.

Each invariant has a code from docs/development/testing.md: S for the safety of consensus, L for its
liveness, C for credits and A for auctions.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from crdt import facts
from crdt.facts import COMMON, Fact, Move
from crdt.facts.tabs import TabClaimed, TabClosed, TabFunded
from crdt.stake import StakeView, Unbalanced
from crdt.subjects import RoundFact
from devnet.history import CommitteeHistory, HistoryEntry
from identity.keys import compute_peer_id

Round = tuple[bytes, int]
"""A task and the number of its auction round."""


@dataclass(frozen=True, slots=True)
class InvariantViolation:
    """One violation: the invariant's short name, where it shows, and what was seen."""

    invariant: str
    node: str
    detail: str

    def __str__(self) -> str:
        return f"{self.invariant} ({self.node}): {self.detail}"


def check_all(
    histories: Sequence[CommitteeHistory], liars: Collection[bytes]
) -> list[InvariantViolation]:
    """Every invariant over the histories of one committee.

    The content is checked in each history separately, because nodes may differ.
    """
    found = [*check_agreement(histories)]
    for history in histories:
        found += check_chain(history)
        found += check_conservation(history)
        found += check_debits(history)
        found += check_slashes(history, liars)
        found += check_deposits(history)
        found += check_auctions(history)
        found += check_results(history)
    return found


def check_agreement(histories: Sequence[CommitteeHistory]) -> Iterator[InvariantViolation]:
    """S1: all nodes have the same batch digest and the same head at each position."""
    first: dict[int, tuple[str, HistoryEntry]] = {}
    for history in histories:
        for entry in history.entries:
            name, known = first.setdefault(entry.position, (history.node, entry))
            for what in ("digest", "hash"):
                mine = getattr(entry, what)
                theirs = getattr(known, what)
                if mine != theirs:
                    yield InvariantViolation(
                        "S1 one digest per position",
                        history.node,
                        f"{what} {mine.hex()[:16]} at position {entry.position}, "
                        f"{name} has {theirs.hex()[:16]}",
                    )


def check_chain(history: CommitteeHistory) -> Iterator[InvariantViolation]:
    """Positions count from 0 without a gap, and agreed time never goes back."""
    time_ms = 0
    for expected, entry in enumerate(history.entries):
        if entry.position != expected:
            yield InvariantViolation(
                "S7 nothing is lost",
                history.node,
                f"position {entry.position} after {expected - 1}",
            )
            return
        if entry.time_ms < time_ms:
            yield InvariantViolation(
                "agreed time", history.node, f"goes back at position {entry.position}"
            )
        time_ms = entry.time_ms


def check_kept(
    reported: Mapping[int, bytes], history: CommitteeHistory
) -> Iterator[InvariantViolation]:
    """S7: every head that a node ever reported is still in its ledger, also after restarts."""
    held = {entry.position: entry.hash for entry in history.entries}
    for position, head in sorted(reported.items()):
        if held.get(position) != head:
            yield InvariantViolation(
                "S7 nothing is lost",
                history.node,
                f"reported {head.hex()[:16]} at position {position}, its ledger has "
                f"{held[position].hex()[:16] if position in held else 'nothing'} there",
            )


def check_roots(roots: Mapping[str, Mapping[int, bytes]]) -> Iterator[InvariantViolation]:
    """S5: state roots that nodes reported (by node, by position) are equal at equal positions."""
    first: dict[int, tuple[str, bytes]] = {}
    for node, mine in roots.items():
        for position, root in mine.items():
            name, known = first.setdefault(position, (node, root))
            if known != root:
                yield InvariantViolation(
                    "S5 equal state roots",
                    node,
                    f"{root.hex()[:16]} at position {position}, {name} has {known.hex()[:16]}",
                )


def check_equal_ends(
    histories: Sequence[CommitteeHistory], rest: int | None = None
) -> Iterator[InvariantViolation]:
    """L3: once the network is at rest, every node has caught up with the longest history.

    `rest` is the highest position before the nodes were stopped. Later entries are not required:
    the nodes that stop last still order the withdrawals of offers.
    """
    longest = max((len(history.entries) for history in histories), default=0)
    longest = longest if rest is None else min(longest, rest + 1)
    for history in histories:
        if len(history.entries) < longest:
            detail = f"ends at position {len(history.entries) - 1} of {longest - 1}"
            yield InvariantViolation("L3 laggards catch up", history.node, detail)


def check_conservation(history: CommitteeHistory) -> Iterator[InvariantViolation]:
    """C1 and C2: at every step each credit ever minted is in one bucket, no balance is negative,
    and after genesis only credits from another committee are minted."""
    view = StakeView()
    for entry, fact in history.facts():
        where = f"position {entry.position}, {_kind(fact)}"
        if entry.position and not isinstance(fact, facts.Imported) and _mints(fact):
            yield InvariantViolation(
                "C1 conservation", history.node, f"{where}: mints after genesis"
            )
        try:
            view.apply(fact)
        except Unbalanced as error:
            yield InvariantViolation("C2 nothing negative", history.node, f"{where}: {error}")
            return  # balances beyond this point mean nothing
        if not view.is_conserved():
            yield InvariantViolation("C1 conservation", history.node, f"{where}: {view.totals()}")
            return


def check_crossing(
    parent: CommitteeHistory, child: CommitteeHistory
) -> Iterator[InvariantViolation]:
    """C1 for two committees: credits sent to the child are in the child, or in transit either way.

    `child` is a committee that `parent` formed. Both histories must be complete up to the same
    moment.
    """
    down = _Direction(parent, child)
    up = _Direction(child, parent)
    for direction in (down, up):
        yield from direction.check()
    if down.is_ahead() or up.is_ahead():
        return  # the sums below would be meaningless; `check` reports real mismatches
    there = _count_in_transit(parent, child.committee)
    minted = sum(
        move.amount
        for _, fact in child.facts()
        for move in fact.moves
        if move.source_bucket == "minted"
    )
    inside = minted - _count_in_transit(child, parent.committee)
    if there != inside + down.count_waiting() + up.count_waiting():
        yield InvariantViolation(
            "C1 conservation",
            child.node,
            f"{there} credits were sent to the committee, {inside} are there, "
            f"{down.count_waiting()} in transit to it, {up.count_waiting()} in transit back",
        )


class _Direction:
    """Transfers from one committee to another, in the order of both logs."""

    def __init__(self, source: CommitteeHistory, target: CommitteeHistory) -> None:
        self._node = target.node
        self._sent = [
            (fact.number, fact.operation, fact.account, fact.to, fact.amount)
            for _, fact in source.facts()
            if isinstance(fact, facts.Exported) and fact.committee == target.committee
        ]
        self._received = [
            (fact.number, fact.operation, fact.account, fact.to, fact.amount)
            for _, fact in target.facts()
            if isinstance(fact, facts.Imported) and fact.committee == source.committee
        ]

    def check(self) -> Iterator[InvariantViolation]:
        """Each transfer arrives once, as it was sent, in order."""
        for number, received in enumerate(self._received, 1):
            sent = self._sent[number - 1] if number <= len(self._sent) else None
            if received[0] != number or sent not in (None, received):
                detail = f"transfer {number} arrived as {received}, sent was {sent}"
                yield InvariantViolation("C1 conservation", self._node, detail)
                return

    def is_ahead(self) -> bool:
        """Whether the target has received transfers that the source's history does not show."""
        return self._received != self._sent[: len(self._received)]

    def count_waiting(self) -> int:
        return sum(transfer[-1] for transfer in self._sent[len(self._received) :])


def _count_in_transit(history: CommitteeHistory, committee: bytes) -> int:
    view = StakeView()
    for _, fact in history.facts():
        view.apply(fact)
    return view.get(facts.compute_transit_account(committee), "transit")


def check_debits(history: CommitteeHistory) -> Iterator[InvariantViolation]:
    """C3 and S6: no account pays more fees than its distinct nonces allow, each operation has
    exactly one outcome, and nonces are consecutive."""
    nonces: defaultdict[bytes, set[int]] = defaultdict(set)
    allowed: Counter[bytes] = Counter()
    debits: Counter[bytes] = Counter()
    outcomes: Counter[bytes] = Counter()
    for entry in history.entries:
        for operation in entry.operations:
            if operation.nonce not in nonces[operation.signer]:
                allowed[operation.signer] += operation.fees_max
            nonces[operation.signer].add(operation.nonce)
        for fact in entry.facts:
            if isinstance(fact, facts.Charged | facts.Rejected):
                outcomes[fact.operation] += 1
            for move in filter(_is_fee, fact.moves):
                debits[move.source] += 1
                if debits[move.source] > allowed[move.source]:
                    yield InvariantViolation(
                        "C3 one debit per nonce",
                        history.node,
                        f"{_name(move.source)} pays fee {debits[move.source]} with "
                        f"{len(nonces[move.source])} nonces at position {entry.position}",
                    )
    for account, used in nonces.items():
        if used != set(range(1, len(used) + 1)):
            yield InvariantViolation(
                "S6 executes once", history.node, f"{_name(account)} skips a nonce"
            )
    for digest, count in outcomes.items():
        if count > 1:
            detail = f"operation {digest.hex()[:16]} has {count} outcomes"
            yield InvariantViolation("S6 executes once", history.node, detail)


def check_slashes(
    history: CommitteeHistory, liars: Collection[bytes]
) -> Iterator[InvariantViolation]:
    """C4 and C5: each offence is slashed (fined) once, and only `liars` are ever slashed, outvoted
    or graded byzantine.
    """
    offences: set[bytes] = set()
    for entry, fact in history.facts():
        if isinstance(fact, facts.Slashed):
            if fact.offence in offences:
                detail = f"offence {fact.offence.hex()[:16]} again at position {entry.position}"
                yield InvariantViolation("C4 one slash per offence", history.node, detail)
            offences.add(fact.offence)
            suspect = fact.offender
        elif isinstance(fact, facts.Settled) and fact.grade == "byzantine":
            suspect = fact.executor
        elif isinstance(fact, facts.Outvoted):
            suspect = fact.party
        else:
            continue
        if suspect not in liars:
            detail = f"{_name(suspect)} ({_kind(fact)}) at position {entry.position}"
            yield InvariantViolation("C5 nobody honest is slashed", history.node, detail)


def check_deposits(history: CommitteeHistory) -> Iterator[InvariantViolation]:
    """A5: all deposits and escrow of a task, auction or tab, and no more, are released by its end.

    A slash (the punishment for proven cheating) must also release exactly the credits that the
    offender had locked in open auctions for tasks, where its bids no longer count.
    """
    held: defaultdict[tuple[bytes, bytes, str], int] = defaultdict(int)
    bidding: set[bytes] = set()
    ended: set[bytes] = set()
    for entry, fact in history.facts():
        subject = _find_holder(fact)
        where = f"{_kind(fact)} at position {entry.position}"
        _follow_task(fact, bidding, ended)
        if subject is not None and isinstance(fact, TabClosed):
            ended.add(subject)
        for (account, bucket), change in _changes(fact.moves):
            if isinstance(fact, facts.Slashed) and account == fact.offender and bucket == "locked":
                keys = [(other, account, bucket) for other in bidding]
                change += sum(held.pop(key, 0) for key in keys)
            elif subject is not None:
                held[(subject, account, bucket)] += change
                change = min(0, held[(subject, account, bucket)])
            if change:
                detail = f"{where}: {change:+} {bucket} of {_name(account)} unaccounted for"
                yield InvariantViolation("A5 deposits end once", history.node, detail)
    for (subject, account, bucket), amount in held.items():
        if subject in ended and amount > 0:
            detail = f"{amount} {bucket} of {_name(account)} left in {subject.hex()[:16]}"
            yield InvariantViolation("A5 deposits end once", history.node, detail)


def _find_holder(fact: Fact) -> bytes | None:
    """The id of the task, auction or tab for which a fact may lock or release credits."""
    if isinstance(fact, TabFunded | TabClaimed | TabClosed):
        return fact.tab.to_bytes(8) + fact.buyer + fact.seller
    return fact.subject if fact.topic in ("task", "auction") else None


def _follow_task(fact: Fact, bidding: set[bytes], ended: set[bytes]) -> None:
    match fact:
        case facts.BiddingOpened(task=task):
            bidding.add(task)
        case facts.Awarded(task=task) | facts.Unsold(task=task):
            bidding.discard(task)
        case facts.TaskEnded(task=task):
            bidding.discard(task)
            ended.add(task)
        case facts.AuctionCancelled(auction=auction):
            ended.add(auction)
        case facts.AuctionEnded(auction=auction, deadline_ms=None):  # nothing is to be delivered
            ended.add(auction)


def check_auctions(history: CommitteeHistory) -> Iterator[InvariantViolation]:  # noqa: C901 (one branch for each type)
    """A3 and A4: every winner committed to (sealed) its bid before bidding closed, and revealed it
    afterwards. Nobody reveals a bid or a result before the commit phase is over.
    """
    sealed: defaultdict[Round, set[bytes]] = defaultdict(set)
    opened: defaultdict[Round, set[bytes]] = defaultdict(set)
    bids_closed: set[Round] = set()
    works_closed: set[Round] = set()
    for entry, fact in history.facts():
        if not isinstance(fact, RoundFact):
            continue
        round_ = (fact.task, fact.round)
        where = f"task {round_[0].hex()[:16]} round {round_[1]}, position {entry.position}"
        match fact:
            case facts.BidCommitted(bidder=bidder, commitment=commitment):
                if round_ in bids_closed:
                    yield InvariantViolation(
                        "A3 sealed in time", history.node, f"late seal: {where}"
                    )
                elif commitment is not None:
                    sealed[round_].add(bidder)
            case facts.BidsClosed():
                bids_closed.add(round_)
            case facts.BidRevealed(bidder=bidder):
                if round_ not in bids_closed:
                    yield InvariantViolation("A4 no early reveal", history.node, f"a bid: {where}")
                opened[round_].add(bidder)
            case facts.Awarded(winner=winner, bid=bid, price=price):
                if price < bid:
                    detail = f"{_name(winner)} is paid {price} below its bid {bid}: {where}"
                    yield InvariantViolation("A2 payment rule", history.node, detail)
                if winner not in sealed[round_] or winner not in opened[round_]:
                    detail = f"{_name(winner)} wins without a bid in time: {where}"
                    yield InvariantViolation("A3 sealed in time", history.node, detail)
            case facts.VerifiersDrawn():
                works_closed.discard(round_)  # more checkers were drawn, and may commit
            case facts.WorkClosed() | facts.DeliveryBegan():  # a delivered task is not rerun
                works_closed.add(round_)
            case facts.WorkRevealed():
                if round_ not in works_closed:
                    yield InvariantViolation(
                        "A4 no early reveal", history.node, f"a result: {where}"
                    )


def check_results(history: CommitteeHistory) -> Iterator[InvariantViolation]:
    """A task ends once; if it was settled, then with the result that was accepted for it."""
    accepted: dict[bytes, bytes] = {}
    ended: set[bytes] = set()
    for entry, fact in history.facts():
        if isinstance(fact, facts.Accepted):
            accepted[fact.task] = fact.output
        elif isinstance(fact, facts.TaskEnded):
            where = f"task {fact.task.hex()[:16]} at position {entry.position}"
            if fact.task in ended:
                yield InvariantViolation("one end per task", history.node, f"{where} ends again")
            ended.add(fact.task)
            wanted = accepted.get(fact.task) if fact.outcome == "settled" else None
            if fact.output != wanted:
                yield InvariantViolation(
                    "one end per task", history.node, f"{where}: not what was accepted"
                )


def list_slashed(history: CommitteeHistory) -> set[bytes]:
    return {fact.offender for _, fact in history.facts() if isinstance(fact, facts.Slashed)}


def list_struck(history: CommitteeHistory) -> set[bytes]:
    outvoted = (fact for _, fact in history.facts() if isinstance(fact, facts.Outvoted))
    return {fact.party for fact in outvoted if fact.strike}


def _changes(moves: Iterable[Move]) -> Iterator[tuple[tuple[bytes, str], int]]:
    """How moves change deposits and escrow, summed per fact so that the order of moves does not
    matter."""
    changes: Counter[tuple[bytes, str]] = Counter()
    for move in moves:
        if move.target_bucket in ("locked", "escrow"):
            changes[(move.target, move.target_bucket)] += move.amount
        if move.source_bucket in ("locked", "escrow"):
            changes[(move.source, move.source_bucket)] -= move.amount
    yield from changes.items()


def _mints(fact: Fact) -> bool:
    return any(move.source_bucket == "minted" for move in fact.moves)


def _is_fee(move: Move) -> bool:
    return move.source_bucket == "free" and (move.target, move.target_bucket) == (
        COMMON,
        "treasury",
    )


def _kind(fact: Fact) -> str:
    return str(fact.__struct_config__.tag)


def _name(account: bytes) -> str:
    return compute_peer_id(account)[-8:]
