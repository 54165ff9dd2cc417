"""The economy's state machine: it executes committed batches and returns facts (records of
changes).

A pure, deterministic function of genesis and the batches before: no clock, no randomness, no
floats, no order of a set. Members that executed the same batches hold the same `dump()`, and its
digest is what a checkpoint certifies. The life of a task is told in docs/spec/protocol-economy.md.
"""

from collections.abc import Iterator, Sequence

from crdt.facts import CommitteeFormed, Fact, OfferedCapability, Rejected
from crdt.reputation import ReputationView
from crdt.stake import StakeView
from identity.errors import InvalidSchema
from protocols.genesis import Founding, Parameters
from protocols.ledger import lifecycle, outages, statefile
from protocols.ledger.auction_model import AuctionDuty, AuctionView, SolutionWanted
from protocols.ledger.auctions.views import (
    list_auction_duties,
    list_solutions_wanted,
    quote_price,
    view_auction,
)
from protocols.ledger.availability import get_sellers
from protocols.ledger.books import Books, CheckReceipt
from protocols.ledger.bridge_model import Border, Vouched
from protocols.ledger.committee_model import Announced, Formed, Proposal
from protocols.ledger.dispatch import execute
from protocols.ledger.duties import Duty
from protocols.ledger.market_model import Market, Variable
from protocols.ledger.members import (
    accounts,
    allowances,
    borders,
    committees,
    fees,
    inheritance,
    membership,
    votes,
)
from protocols.ledger.operations.operation import (
    AccuseCommittee,
    Operation,
)
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.polls import rules as polls
from protocols.ledger.refused import OperationRefused
from protocols.ledger.seller_model import Strike
from protocols.ledger.task_rules import bidding
from protocols.ledger.unbondings import Unbonding
from protocols.ledger.views import AgentView, TaskView, view_task
from protocols.pbft.committee import Committee

__all__ = ["EconomyState", "OrderedOperation"]


DETAIL_MAX = 512
"""The most characters in `Rejected.detail`."""


class EconomyState:
    """The economy of one committee. See the module's docstring.

    `check_receipt(statement)` gives (signer, StorageReceipt) of a receipt statement or raises
    InvalidBytes; it must be deterministic.
    """

    def __init__(
        self, genesis: Founding, committee: Committee, check_receipt: CheckReceipt
    ) -> None:
        self._genesis = genesis
        self.books = Books(genesis, committee, check_receipt)
        """The ledger state, for reading only; `restore` replaces this object."""
        if isinstance(genesis, committees.FormedGenesis):
            self.books.borders[genesis.border.committee] = genesis.border
        if predecessor := genesis.get_predecessor():
            self.books.cells = inheritance.make_cells(predecessor)
        self._genesis_facts = tuple(accounts.mint(genesis))
        for fact in self._genesis_facts:
            self.books.emit(fact)
        self.books.facts.clear()

    @property
    def stake(self) -> StakeView:
        return self.books.stake

    @property
    def reputation(self) -> ReputationView:
        return self.books.reputation

    @property
    def parameters(self) -> Parameters:
        return self.books.parameters

    @property
    def time_ms(self) -> int:
        """Agreed time of the last executed batch; genesis' creation before the first."""
        return self.books.time_ms

    @property
    def position(self) -> int:
        """The last executed position; 0 is genesis."""
        return self.books.position

    @property
    def committee(self) -> Committee:
        """The members of the epoch that orders the next batch."""
        return self.books.committee

    def genesis_facts(self) -> tuple[Fact, ...]:
        """The facts at position 0 of the committee's log, which mint the first credits."""
        return self._genesis_facts

    def admit(self, signer: bytes, operation: Operation) -> str | None:
        """A one-word reason why `operation` should not be ordered now, or None if it may be."""
        return accounts.find_obstacle(self.books, signer, operation)

    def next_nonce(self, account: bytes) -> int:
        return self.books.nonces.get(account, 0) + 1

    def execute(
        self,
        position: int,
        time_ms: int,
        batch_digest: bytes,
        operations: Sequence[OrderedOperation],
    ) -> tuple[Fact, ...]:
        """Execute the batch at `position`; return its facts in the order they occurred.

        What falls due at `time_ms` happens first, then each operation, then openings of auctions,
        a reputation snapshot, and the next epoch if the members changed. An earlier `time_ms` does
        not set the time back. Raises ValueError for a position that does not follow: that is the
        caller's error, not a batch's.
        """
        books = self.books
        if position != books.position + 1:
            raise ValueError(f"position {position} does not follow {books.position}")
        books.position = position
        outages.postpone_after_outage(books, time_ms)
        books.roll.pass_time(books.time_ms, time_ms)
        books.time_ms = max(books.time_ms, time_ms)
        books.seed = batch_digest
        books.has_searched, books.counted = False, 0
        books.has_weighed, books.ballots_checked = False, 0
        lifecycle.pass_time(books)
        for ordered in operations:
            if accounts.take_nonce(books, ordered.signer, ordered.operation):
                self._execute(ordered)
                lifecycle.advance_touched(books)
        bidding.open_bidding(books)
        lifecycle.advance_touched(books)
        lifecycle.take_snapshot(books)
        polls.end_due(books)
        allowances.pay_due(books)
        fees.share(books)
        votes.end_due(books)
        votes.pass_on(books)
        membership.end_batch(books)
        if books.rules.drawn_bidders:
            # Update the roll (`roll.py`) now, before the next batch can begin a new period.
            get_sellers(books)
        facts, books.facts = tuple(books.facts), []
        return facts

    def get_offer(self, key: bytes) -> tuple[OfferedCapability, ...] | None:
        """The capabilities for which a seller is invited; None if it has none or is paused."""
        agent = self.books.agents.get(key)
        if agent is None or agent.paused:
            return None
        return agent.capabilities or None

    def is_banned(self, key: bytes) -> bool:
        """True for a seller whose bond was burned for an offence. No auction invites it any
        more."""
        return self.books.is_banned(key)

    def list_strikes(self, account: bytes) -> list[Strike]:
        """The account's strikes (records of wrong results) of the last 30 days, oldest first."""
        return [strike for strike in self.books.strikes.values() if strike.account == account]

    def offers(self) -> Iterator[tuple[bytes, tuple[OfferedCapability, ...]]]:
        """Sellers that can be invited now, ascending, with what they offer."""
        for key in self.books.list_agents():
            offered = self.get_offer(key)
            if offered is not None and not self.is_banned(key):
                yield key, offered

    def next_deadline_ms(self) -> int | None:
        """The earliest agreed time at which something is due; None when nothing is under way."""
        return lifecycle.next_due_ms(self.books)

    def get_standing_bond(self, account: bytes) -> int:
        """What the account has bonded and is not taking back: only this counts where a bond is
        required."""
        return self.books.get_standing_bond(account)

    def unbondings(self, account: bytes) -> list[Unbonding]:
        """The parts of the account's bond that are being taken back, in the order they are due."""
        return self.books.unbondings.list_of(account)

    def duties(self, me: bytes) -> list[Duty]:
        """The actions that tasks await from account `me` now. They follow from the state alone, so
        a restarted node resumes. A duty stays until its operation is executed or its stage ends.
        """
        return self.books.list_duties(me)

    def get_agent(self, key: bytes) -> AgentView | None:
        """A view of the seller `key`; None if that account has never made an offer."""
        agent = self.books.agents.get(key)
        if agent is None:
            return None
        return AgentView(agent.capabilities, agent.paused, agent.banned, agent.active)

    def get_task(self, task: bytes) -> TaskView | None:
        """A view of a task under way; None once the task has ended."""
        record = self.books.tasks.get(task)
        return None if record is None else view_task(record)

    def tasks(self) -> Iterator[TaskView]:
        """Tasks under way, in the order they were opened."""
        return (view_task(task) for task in self.books.tasks.values())

    def get_auction(self, auction: bytes) -> AuctionView | None:
        """A view of a general auction (one that is not for a task); None once the auction has
        ended."""
        record = self.books.auctions.get(auction)
        return None if record is None else view_auction(self.books, record)

    def auctions(self) -> Iterator[AuctionView]:
        """General auctions under way, in the order they were opened."""
        return (view_auction(self.books, auction) for auction in self.books.auctions.values())

    def auction_duties(self, me: bytes) -> list[AuctionDuty]:
        """The actions that general auctions await from account `me` now; compare `duties`."""
        return list_auction_duties(self.books, me)

    def solutions_wanted(self, me: bytes) -> list[SolutionWanted]:
        """The auctions of several lots for which `me` may still submit a better choice of
        winners."""
        return list_solutions_wanted(self.books, me)

    def quote(self, auction: bytes, bidder: bytes, now_ms: int) -> int | None:
        """The price that `bidder` would have to bid next in an English auction, or would get at
        `now_ms` in a Dutch auction. None for an unknown auction, or one without such a price."""
        record = self.books.auctions.get(auction)
        if record is None:
            return None
        return quote_price(self.books, record, bidder, now_ms)

    def may_speak(self, auction: bytes, party: bytes) -> bool:
        """True when an auction's present phase may still take an answer of `party`."""
        record = self.books.auctions.get(auction)
        return record is not None and record.may_speak(party)

    def proposals(self) -> Iterator[Proposal]:
        """The proposed committees that wait for their members' consent, in ascending order of
        ids."""
        return (proposal for _, proposal in sorted(self.books.proposals.items()))

    @property
    def founding_semantics(self) -> int:
        """The version of the semantics that the log began with."""
        return self.books.founding_semantics

    def describe_formed(self, formed: Formed) -> CommitteeFormed:
        """The fact by which this committee formed another."""
        semantics = self.books.get_semantics_of(formed.epoch)
        return committees.make_formed_fact(formed, semantics)

    def formed(self) -> Iterator[Formed]:
        """The committees that this one formed, in the order they were formed."""
        return iter(self.books.formed.values())

    def markets(self) -> Iterator[Market]:
        """Markets since their first award, in ascending order of their capabilities."""
        return (market for _, market in sorted(self.books.markets.items()))

    def get_market(self, capability: bytes) -> Market | None:
        """The market of a capability; None before its first award."""
        return self.books.markets.get(capability)

    def variables(self) -> Iterator[Variable]:
        """The coordination variables under way, in the order they were opened."""
        return iter(self.books.variables.values())

    def announced(self) -> dict[bytes, Announced]:
        """The versions that members announced their programs to execute. Without an announcement it
        is version 1."""
        return dict(self.books.announced)

    def consents(self) -> dict[bytes, int]:
        """The version of the semantics that each member consented to, until it is in force."""
        return dict(self.books.consents)

    def votes(self) -> dict[tuple[bytes, bytes], bytes | None]:
        """The votes to remove members: maps (voter, member to remove) to the successor, or to None
        if there is none."""
        return dict(self.books.votes)

    def is_closed(self, account: bytes) -> bool:
        """True for a former member's account whose seat and credits went to a successor."""
        return account in self.books.closed

    def switches(self) -> list[tuple[int, int]]:
        """The first epoch of each later version of the semantics, and that version."""
        return list(self.books.switches)

    def borders(self) -> Iterator[Border]:
        """The bridges for transfers to other committees, ascending by committee id."""
        return (border for _, border in sorted(self.books.borders.items()))

    def get_border(self, committee: bytes) -> Border | None:
        return self.books.borders.get(committee)

    def vouched(self) -> list[Vouched]:
        """Members' statements for reopening stale bridges, until a quorum agrees on one."""
        return list(self.books.vouched.values())

    def convicts(self, body: AccuseCommittee) -> bool:
        """True if the accusation is valid and would now freeze the bridge to the accused
        committee."""
        try:
            borders.check_accusation(self.books, body)
        except OperationRefused:
            return False
        return True

    def dump(self) -> bytes:
        """The whole state in deterministic CBOR."""
        return statefile.dump(self.books)

    def restore(self, data: bytes, position: int) -> None:
        """Replace this state by the one that `dump` wrote at `position`, or raise InvalidBytes and
        change nothing. All holders of this object see the new state."""
        former = self.books
        books = Books(self._genesis, former.committee, former.check_receipt)
        statefile.load(data, books)
        if books.position != position:
            raise InvalidSchema(f"a state of position {books.position} instead of {position}")
        self.books = books

    def make_books(self, committee: Committee) -> Books:
        """An empty ledger state of an epoch, for a light node to fill and to use as `books`."""
        return Books(self._genesis, committee, self.books.check_receipt)

    @classmethod
    def load(
        cls, data: bytes, genesis: Founding, committee: Committee, check_receipt: CheckReceipt
    ) -> EconomyState:
        """The state that `dump` wrote. Raises InvalidCbor or InvalidSchema.

        Check the digest of `data` against a certified checkpoint first: the form is checked
        here, the truth of its numbers is not.
        """
        state = cls.__new__(cls)
        state._genesis = genesis
        state.books = Books(genesis, committee, check_receipt)
        state._genesis_facts = tuple(accounts.mint(genesis))
        statefile.load(data, state.books)
        return state

    def _execute(self, ordered: OrderedOperation) -> None:
        """Execute one operation, charge its fee, and record a `Rejected` fact if the operation or
        any of its items is refused."""
        fees.begin_operation(self.books, ordered)
        try:
            rejected = execute(self.books, ordered)
        except OperationRefused as refused:
            self._reject(ordered, refused.reason, "")
        else:
            if rejected:
                detail = describe_rejections(rejected, DETAIL_MAX)
                self._reject(ordered, rejected[0][1], detail)
            accounts.charge(self.books, ordered)

    def _reject(self, ordered: OrderedOperation, reason: str, detail: str) -> None:
        fees.refuse_operation(self.books, ordered)
        self.books.emit(
            Rejected(operation=ordered.digest, account=ordered.signer, reason=reason, detail=detail)
        )


def describe_rejections(rejected: Sequence[tuple[int, str]], size_max: int) -> str:
    """The items that were refused, as "index reason; ...", cut at `size_max` characters."""
    return "; ".join(f"{index} {reason}" for index, reason in rejected)[:size_max]
