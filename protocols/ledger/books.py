"""`Books`: a committee's ledger state, which the rules of the economy read and change.

Credits move only by `emit`, which applies a fact (the record of one change) to the stake and
reputation views and keeps it for the log. The other state (sellers, tasks, nonces) is small,
bounded by the funded accounts and `tasks_open_max`, and follows from earlier facts and operations.

`availability.py` keeps the index of sellers, `eligibility.py` selects among them, and
`task_stages.py` moves tasks through the queue and their stages.

In names, an `agent` is a seller. A capability is a type of task. A bond is the credits that an
account has staked. An epoch is the period between two changes of the committee's members or rules.
"Version" and "semantics" mean the version of the rules.
"""

from collections import OrderedDict
from collections.abc import Callable

import msgspec

from crdt.ascending import SortedKeysCache
from crdt.facts import Bucket, Fact, Move, Verification
from crdt.reputation import ReputationView
from crdt.stake import StakeView
from protocols.genesis import Founding, Parameters
from protocols.ledger.amendment_model import Allowance, AmendedRates, Consent, amend
from protocols.ledger.bridge_model import Border, Vouched
from protocols.ledger.cells.store import CellStore
from protocols.ledger.committee_model import Announced, ClockReport, Formed, Proposal
from protocols.ledger.duties import Duty, list_kinds, make_duty
from protocols.ledger.market_model import Market, Variable
from protocols.ledger.named_rules import Rules, get_rules
from protocols.ledger.operations.operation import StorageReceipt
from protocols.ledger.polls.model import Poll
from protocols.ledger.refused import OperationRefused
from protocols.ledger.roll import Roll
from protocols.ledger.seat_model import Seating
from protocols.ledger.seller_model import SellerAccount, Strike
from protocols.ledger.sellers import IndexedSeller, SellerIndex, Status
from protocols.ledger.stages import Stages
from protocols.ledger.tabs.store import HeldTabs
from protocols.ledger.task_model import Pool, Task
from protocols.ledger.unbondings import Unbondings
from protocols.pbft.committee import Committee

CheckReceipt = Callable[[bytes], tuple[bytes, StorageReceipt]]

EPOCHS_KEPT_MAX = 64
"""How many epochs' members the state remembers, so that an offence in those epochs can still be
proven. Evidence from older epochs is rejected. This bounds the state to 64 x 100 keys."""


DUE_FACTS_MAX = 8_192
"""The most facts that deadlines may cause in one batch. The same limit applies separately to the
opening of auctions. Both keep a log entry within its maximum number of items."""


class Books(Stages):
    """The mutable state of the economy. The other modules of this package are functions on it."""

    has_offender = False
    """True once the present batch has banned an account; see `membership.end_batch`."""
    has_searched = False
    """True once the present batch has solved an auction of several lots; see `lifecycle`."""
    counted = 0
    """The voters' answers that the present batch has counted; see `tasks/votes.py`."""
    has_weighed = False
    ballots_checked = 0
    """Whether the present batch has weighed a poll's votes, and how many ballots it has checked.
    Both limit the work of one batch; see `polls/rules.py`."""

    def __init__(
        self, genesis: Founding, committee: Committee, check_receipt: CheckReceipt
    ) -> None:
        super().__init__()
        self.parameters = self.founding_parameters = genesis.complete_parameters()
        self.supply = genesis.compute_supply()
        """All credits of the network; no committee ever mints more."""
        self.committee = committee
        """The members of the epoch that orders the next batch."""
        self.epochs = [committee]
        """The newest epochs, the present one last; at most EPOCHS_KEPT_MAX."""
        self.joining = set[bytes]()
        self.leaving = set[bytes]()
        self.announced: dict[bytes, Announced] = {}
        """The rule versions that members and joiners say they support; see `upgrades.py`."""
        self.consents: dict[bytes, int] = {}
        """For each member, the version of the rules that it consented to switch to."""
        self.founding_semantics = genesis.get_semantics()
        """The log's first rule version, which is assumed for members that announced none."""
        self.switches: list[tuple[int, int]] = []
        """The first epoch of each later version of the semantics, and that version."""
        self.newcomers: set[bytes] = set()
        """Members that joined since the treasury was last shared; see `fees.py`."""
        self.votes: dict[tuple[bytes, bytes], bytes | None] = {}
        """By (voter, member to remove): the successor, or None; see `members/votes.py`."""
        self.closed: dict[bytes, bytes] = {}
        """The successor of each account that is closed, in the order they were closed."""
        self.check_receipt = check_receipt
        self.stake = StakeView()
        self.reputation = _make_reputation(committee)
        self.created_ms = self.time_ms = self.snapshot_ms = genesis.created_ms
        """`snapshot_ms`: the agreed time of the newest reputation snapshot, or of the genesis."""
        self.position = self.opened_count = 0
        self.seed = bytes(32)
        """Digest of the batch under execution."""
        self.nonces: dict[bytes, int] = {}
        self.agents: dict[bytes, SellerAccount] = {}
        self.strikes: dict[tuple[bytes, bytes], Strike] = {}  # the oldest first; see `strikes.py`
        self.holders: dict[bytes, tuple[bytes, ...]] = {}  # the oldest first; see `holders.py`
        self.queue: dict[bytes, OrderedDict[int, Task]] = {}
        """Tasks waiting for bidding, by capability, in the order they came."""
        self.bidding: dict[int, Task] = {}
        """Tasks whose bids are open, by number."""
        self.pools: dict[bytes, Pool] = {}
        """Bonus pools whose tasks have not all ended, by id."""
        self.unbondings = Unbondings()
        self.cells = CellStore()
        self.proposals: dict[bytes, Proposal] = {}
        self.formed: dict[bytes, Formed] = {}
        """Committees that this one formed, by id, in the order they were formed."""
        self.borders: dict[bytes, Border] = {}
        """The bridges for transfers of credits to and from other committees, by committee id."""
        self.vouched: dict[tuple[bytes, bytes], Vouched] = {}
        """Members' statements for reopening a bridge, by (committee, member); `reopenings.py`."""
        self.markets: dict[bytes, Market] = {}
        """The market (posted price, halts) of each capability; see `prices.py`."""
        self.bidders: dict[bytes, int] = {}
        """Each bidder's rate limiter, stored as an agreed time; see `floods.py`."""
        self.variables: dict[bytes, Variable] = {}
        """The coordination variables by id, in the order they were opened; see `variables.py`."""
        self.tabs = HeldTabs()
        self._init_governance()
        self._init_indexes()

    def _init_governance(self) -> None:
        self.polls: dict[bytes, Poll] = {}
        """The open polls by id, in the order they were opened."""
        self.delegates: dict[bytes, bytes] = {}
        self.rates: tuple[AmendedRates, ...] = ()
        """The history of the parameters that members changed by vote, oldest first. The last entry
        is in force; earlier entries are kept for the open tasks that still use them."""
        self.amending: list[Consent] = []
        self.allowances: dict[tuple[bytes, bytes], Allowance] = {}
        """Recurring payments by (payer, receiver), in the order they were set."""
        self.seating = Seating()
        self.clocks: dict[bytes, ClockReport] = {}
        self.excuses: dict[bytes, int] = {}
        """For each account, how many refused answers are free; see `lateness.py`."""

    def _init_indexes(self) -> None:
        """Set up the indexes, which derive from sellers and tasks and are not encoded."""
        self.facts: list[Fact] = []
        self._fee: Move | None = None
        self.offering: dict[bytes, dict[bytes, Verification]] = {}
        self.profiles: dict[bytes, bytes] = {}
        """A cache of each seller's encoded offer, dropped when the seller changes; see
        `statefile_tables.py`."""
        self.unsorted: set[bytes] = set()
        """Capabilities whose entry in `offering` is not in the order of its keys."""
        self.sellers, self._ascending = SellerIndex(), SortedKeysCache()
        self.index_entries: dict[bytes, list[tuple[IndexedSeller, Status]]] = {}
        """Each seller's entries in `sellers`. Read both through `availability.py`."""
        self.roll = Roll()
        """A delayed copy of the index of sellers, from which bidders are drawn (`roll.py`). It is
        empty before version 5, and up to date only after `get_sellers`. Unlike the other indexes it
        is part of the encoded state, as differences from the present sellers."""
        self.invited: dict[bytes, dict[int, Task]] = {}
        """By seller, the open auctions that invited it."""
        self.auction_sellers: dict[int, tuple[tuple[bytes, ...], tuple[bytes, ...]]] = {}
        """By open auction's number: the invited sellers, and those whose capacity it reserves."""
        self.claims: dict[bytes, dict[bytes, int]] = {}
        """By seller and capability, the reserved capacity in `CLAIM_PARTS`."""

    @property
    def agreeing_min(self) -> int:
        """t: how many distinct members must reveal identical results for one to be accepted."""
        return max(2, self.committee.f + 1)

    @property
    def semantics(self) -> int:
        """The version of the rules under which the next operation is executed."""
        return self.committee.semantics

    @property
    def rules(self) -> Rules[bool]:
        return get_rules(self.committee.semantics)

    @property
    def has_seats_by_consent(self) -> bool:
        """Whether a new member needs a quorum's consent. If not, any account with the bond may
        join."""
        return self.rules.seats_by_consent and self.parameters.seats_by_consent == 1

    def get_parameters(self, task: Task) -> Parameters:
        """The parameters that held when the task was opened."""
        if not self.rates or self.rates[-1].after < task.number:
            return self.parameters
        earlier = [entry.values for entry in self.rates if entry.after < task.number]
        return amend(self.founding_parameters, earlier[-1] if earlier else ())

    def set_rates(self, rates: tuple[AmendedRates, ...]) -> None:
        """Set the history of changed parameters, and apply the newest. Raises InvalidSchema."""
        if rates:
            history = [amend(self.founding_parameters, entry.values) for entry in rates]
            self.parameters = history[-1]  # the earlier ones were built only to validate them
        self.rates = rates

    def get_semantics_of(self, epoch: int) -> int:
        """The version of the rules that applies to the batches of `epoch`."""
        passed = (version for first, version in self.switches if first <= epoch)
        return max(passed, default=self.founding_semantics)

    def set_committee(self, committee: Committee) -> None:
        """Begin an epoch."""
        if committee.semantics > self.semantics:
            self.switches.append((committee.epoch, committee.semantics))
            if committee.rules.compact_state and not self.rules.compact_state:
                self.reputation.forget_counted()
                for key in self.agents:  # the roll treats all sellers as new
                    self.unindex_seller(key)
                self.changed.update(self.agents)
        self.committee = committee
        self.epochs = [*self.epochs, committee][-EPOCHS_KEPT_MAX:]

    # --- credits -----------------------------------------------------------------------------

    def emit(self, fact: Fact) -> None:
        """Record a fact and move its credits. An operation's first fact also carries its fee."""
        if self._fee is not None:
            fact = msgspec.structs.replace(fact, moves=(self._fee, *fact.moves))
            self._fee = None
        self.stake.apply(fact)
        self.reputation.apply(fact)
        self.facts.append(fact)
        for move in fact.moves:
            if move.source_bucket == "bonded" or move.target_bucket == "bonded":
                self.changed.update((move.source, move.target))

    def is_batch_full(self) -> bool:
        """True, from version 5 on, if the batch has so many facts that other due work must wait."""
        return len(self.facts) >= DUE_FACTS_MAX and self.rules.bounded_batches

    def owe(self, fee: Move | None) -> None:
        """Set the operation's fee, which the next emitted fact will carry."""
        self._fee = fee

    def get_owed(self, account: bytes, bucket: Bucket) -> int:
        """The fee that the operation under execution will still take from this bucket."""
        fee = self._fee
        if fee and (fee.source, fee.source_bucket) == (account, bucket):
            return fee.amount
        return 0

    def has_unpaid_fee(self) -> bool:
        return self._fee is not None

    def require_free(self, account: bytes, amount: int) -> None:
        """Raise OperationRefused unless the account can spend `amount` beside the fee it still
        owes."""
        if self.stake.get(account, "free") < amount + self.get_owed(account, "free"):
            raise OperationRefused("insufficient_credits")

    def count_task_credits(self, account: bytes) -> int:
        """The credits that the account can spend on tasks now or soon: its free credits and its
        escrow. Prepaid balances for direct calls (tabs) are left out, because they stay in escrow
        for days."""
        cover = sum(
            tab.cover - tab.paid for tab in self.tabs.list_of(account) if tab.buyer == account
        )
        return self.stake.get(account, "free") + self.stake.get(account, "escrow") - cover

    def get_standing_bond(self, account: bytes) -> int:
        """The account's bond, without the part that it is taking back."""
        return self.stake.get(account, "bonded") - self.unbondings.get_amount(account)

    # --- sellers ------------------------------------------------------------------------------

    def list_agents(self) -> list[bytes]:
        """The keys of `agents`, ascending."""
        return self._ascending.list_keys(self.agents)

    def mark_seller_changed(self, key: bytes) -> None:
        """Mark a seller whose offer, slots, status or standing bond changed, for reindexing. Moves
        of bonded credits and changes of a task's stage do this by themselves.
        """
        self.changed.add(key)
        self.profiles.pop(key, None)

    def unindex_seller(self, key: bytes) -> None:
        for seller, status in self.index_entries.pop(key, ()):
            self.sellers.remove(seller, status)

    def is_banned(self, key: bytes) -> bool:
        agent = self.agents.get(key)
        return agent is not None and agent.banned

    def list_invitations(self, key: bytes) -> list[Task]:
        """The tasks whose open auctions invited the seller, in the order they were opened."""
        return [task for _, task in sorted(self.invited.get(key, {}).items())]

    # --- time --------------------------------------------------------------------------------

    def next_due_ms(self) -> int | None:
        """The earliest agreed time at which a committee proposal, task, auction, unbonding or cell
        falls due; None if nothing is pending."""
        due = [proposal.deadline_ms for proposal in self.proposals.values()]
        others = (
            self.next_staged_ms(),
            self.unbondings.next_due_ms(),
            self.cells.next_end_ms(),
        )
        return min([*due, *(due_ms for due_ms in others if due_ms is not None)], default=None)

    # --- duties ------------------------------------------------------------------------------

    def list_duties(self, me: bytes) -> list[Duty]:
        """The operations that account `me` should submit, in the order the tasks were opened."""
        duties = [
            make_duty(self.get_parameters(task), self.time_ms, task, kind, me)
            for task in self.list_waiting(me)
            for kind in list_kinds(task, me)
        ]
        if self.committee.is_member(me):
            duties += [
                make_duty(self.get_parameters(task), self.time_ms, task, "inventory", me)
                for task in self.list_overdue()
                if isinstance(task, Task) and me not in task.inventories
            ]
        return duties

    def list_waiting(self, party: bytes) -> list[Task]:
        """Tasks that wait for an answer of `party`, in the order they were opened."""
        return [task for task in self.list_todo(party) if isinstance(task, Task)]


def _make_reputation(committee: Committee) -> ReputationView:
    view = ReputationView()
    if committee.rules.compact_state:
        view.forget_counted()
    return view
