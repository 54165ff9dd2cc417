"""`Books`: a committee's ledger state, which the rules of the economy read and change.

Credits move only by `emit`, which applies a fact (the record of one change) to the stake and
reputation views and keeps it for the log. The other state (sellers, tasks, nonces) is small,
bounded by the funded accounts and `tasks_open_max`, and follows from earlier facts and operations.

In names, an `agent` is a seller, `requester` is a task's buyer, and `executor` the seller that runs
it. A seller's room is its free capacity.

A capability is a type of task. A bond is the credits that an account has staked. An epoch is the
period between two changes of the committee's members or rules. "Version" and "semantics" mean the
version of the rules.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterable, Sequence

import msgspec

from crdt.ascending import SortedKeysCache
from crdt.facts import Bucket, Fact, Move, Phase, TaskTerms, Verification
from crdt.facts.tasks import SLOTS_MAX
from crdt.reputation import ReputationView
from crdt.stake import StakeView
from protocols.committee import Committee
from protocols.economy.amendment_model import Allowance, AmendedRates, Consent, amend
from protocols.economy.bridge_model import Border, Vouched
from protocols.economy.cells.store import Cells
from protocols.economy.committee_model import Announced, ClockReport, Formed, Proposal
from protocols.economy.duties import Duty, list_kinds, make_duty
from protocols.economy.market_model import Market, Variable
from protocols.economy.operations.operation import StorageReceipt
from protocols.economy.polls.model import Poll
from protocols.economy.refused import Refused
from protocols.economy.roll import Roll
from protocols.economy.seat_model import Seating
from protocols.economy.seller_model import Agent, Strike
from protocols.economy.sellers import Seller, Sellers, Status, make_seller
from protocols.economy.stages import Stages
from protocols.economy.tabs.store import HeldTabs
from protocols.economy.task_model import Pool, Task
from protocols.economy.task_terms import compute_lease_ms, drop_seller_filters
from protocols.economy.unbondings import Unbondings
from protocols.genesis import Founding, Parameters
from protocols.named_rules import Rules, get_rules

CheckReceipt = Callable[[bytes], tuple[bytes, StorageReceipt]]

EPOCHS_KEPT_MAX = 64
"""How many epochs' members the state remembers, so that an offence in those epochs can still be
proven. Evidence from older epochs is rejected. This bounds the state to 64 x 100 keys."""

QUEUE_CHECK_MS = 60_000
"""How often a queued task checks whether any seller can run it; see `room.py`."""

DUE_FACTS_MAX = 8_192
"""The most facts that deadlines may cause in one batch. The same limit applies separately to the
opening of auctions. Both keep a log entry within its maximum number of items."""

CLAIM_PARTS = 60
"""An open auction reserves the capacity for one task. That reservation is counted as this many
parts, which are divided equally among the invited sellers."""
STALL_PARTS = 4
"""After 1/STALL_PARTS of a bidding phase, an auction stalls: it releases the capacity that it
reserved at the bidders that have already answered. See `room.py`."""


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
        self.agents: dict[bytes, Agent] = {}
        self.strikes: dict[tuple[bytes, bytes], Strike] = {}  # the oldest first; see `strikes.py`
        self.holders: dict[bytes, tuple[bytes, ...]] = {}  # the oldest first; see `holders.py`
        self.queue: dict[bytes, OrderedDict[int, Task]] = {}
        """Tasks waiting for bidding, by capability, in the order they came."""
        self.bidding: dict[int, Task] = {}
        """Tasks whose bids are open, by number."""
        self.pools: dict[bytes, Pool] = {}
        """Bonus pools whose tasks have not all ended, by id."""
        self.unbondings = Unbondings()
        self.cells = Cells()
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
        self._offering: dict[bytes, dict[bytes, Verification]] = {}
        self.profiles: dict[bytes, bytes] = {}
        """A cache of each seller's encoded offer, dropped when the seller changes; see
        `statefile_tables.py`."""
        self._unsorted: set[bytes] = set()
        """Capabilities whose entry in `_offering` is not in the order of its keys."""
        self._sellers, self._ascending = Sellers(), SortedKeysCache()
        self._index_entries: dict[bytes, list[tuple[Seller, Status]]] = {}
        """Each seller's entries in `_sellers`."""
        self.roll = Roll()
        """A delayed copy of the index of sellers, from which bidders are drawn (`roll.py`). It is
        empty before version 5, and up to date only after `get_sellers`. Unlike the other indexes it
        is part of the encoded state, as differences from the present sellers."""
        self._invited: dict[bytes, dict[int, Task]] = {}
        """By seller, the open auctions that invited it."""
        self._auction_sellers: dict[int, tuple[tuple[bytes, ...], tuple[bytes, ...]]] = {}
        """By open auction's number: the invited sellers, and those whose capacity it reserves."""
        self._claims: dict[bytes, dict[bytes, int]] = {}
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
                    self._unindex_seller(key)
                self._changed.update(self.agents)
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
                self._changed.update((move.source, move.target))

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
        """Raise Refused unless the account can spend `amount` beside the fee it still owes."""
        if self.stake.get(account, "free") < amount + self.get_owed(account, "free"):
            raise Refused("insufficient_credits")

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

    def count_awards_max(self, key: bytes) -> int:
        """How many awarded but ungraded tasks the seller may hold. From version 5 on, the limit is
        multiplied by the number of times that its bond covers `bond_min`, so a seller gains nothing
        by splitting its bond among several keys."""
        parameters = self.parameters
        awards_per_bond = self.parameters.awards_active_max
        if not self.rules.waiting_for_room or not parameters.bond_min:
            return awards_per_bond
        return min(
            awards_per_bond * max(1, self.get_standing_bond(key) // parameters.bond_min), SLOTS_MAX
        )

    def set_offer(self, key: bytes, agent: Agent) -> None:
        """Put a seller's offer into the index, in place of its former one."""
        former = self.agents.get(key)
        for capability in former.capabilities if former else ():
            del self._offering[capability.id][key]
            if not self._offering[capability.id]:
                del self._offering[capability.id]
        self.agents[key] = agent
        for capability in agent.capabilities:
            self._offering.setdefault(capability.id, {})[key] = capability.verification
            self._unsorted.add(capability.id)
        self._unindex_seller(key)
        self.mark_seller_changed(key)

    def list_agents(self) -> list[bytes]:
        """The keys of `agents`, ascending."""
        return self._ascending.list_keys(self.agents)

    def mark_seller_changed(self, key: bytes) -> None:
        """Mark a seller whose offer, slots, status or standing bond changed, for reindexing. Moves
        of bonded credits and changes of a task's stage do this by themselves.
        """
        self._changed.add(key)
        self.profiles.pop(key, None)

    def get_sellers(self) -> Sellers:
        """The index of eligible sellers, brought up to date."""
        while self._changed:
            self._reindex_seller(self._changed.pop())
        return self._sellers

    def find_available_offer(self, key: bytes, capability: bytes) -> Seller | None:
        """The seller's present offer of the capability, if it has unreserved capacity for it."""
        self.get_sellers()
        for seller, status in self._index_entries.get(key, ()):
            if status == "free" and seller.offered.id == capability:
                return seller
        return None

    def _reindex_seller(self, key: bytes) -> None:
        agent = self.agents.get(key)
        bond = self.get_standing_bond(key)
        if agent is None or agent.banned or bond < self.parameters.bond_min:
            self._unindex_seller(key)
            if agent is not None:
                self._update_roll(key)
            return
        entries = self._index_entries.get(key, [])
        indexed_bond = next((seller.bond for seller, _ in entries), None)
        if indexed_bond != bond:
            self._unindex_seller(key)
            quotes = {quote.capability: quote for quote in agent.quotes}
            entries = self._index_entries[key] = []
            for offered in agent.capabilities:
                stated = (quotes.get(offered.id), agent.resources, agent.list_buyers(offered.id))
                entries.append(
                    (make_seller(key, bond, offered, *stated), self._rate(key, offered.id))
                )
                self._sellers.add(*entries[-1])
            self._update_roll(key)
            return
        for index, (seller, former) in enumerate(entries):
            if (status := self._rate(key, seller.offered.id)) != former:
                self._sellers.remove(seller, former)
                self._sellers.add(seller, status)
                entries[index] = (seller, status)

    def _update_roll(self, key: bytes) -> None:
        if self.rules.drawn_bidders:
            self.roll.note(key, tuple(seller for seller, _ in self._index_entries.get(key, ())))

    def _unindex_seller(self, key: bytes) -> None:
        for seller, status in self._index_entries.pop(key, ()):
            self._sellers.remove(seller, status)

    def _rate(self, key: bytes, capability: bytes) -> Status:
        agent, most = self.agents[key], self.count_awards_max(key)
        if agent.paused:
            return "paused"
        slots = agent.slots.get(capability, self.parameters.awards_active_max)
        slots -= self.count_runs(key, capability)
        if slots <= 0 or agent.active >= most:
            return "full"
        claims = self._claims.get(key)
        if claims and (
            claims.get(capability, 0) >= slots * CLAIM_PARTS
            or sum(claims.values()) >= (most - agent.active) * CLAIM_PARTS
        ):
            return "claimed"
        return "free"

    def list_eligible(
        self, capability: bytes, requester: bytes, verification: Verification | None = "exact"
    ) -> list[bytes]:
        """The sellers that may take part in a task, ascending: bonded, not banned, not its buyer,
        and offering the capability to that buyer with this verification (None: any). This scans all
        of them; from version 5 on, code that runs for each task uses `get_sellers` instead.
        """
        if capability in self._unsorted and capability in self._offering:
            self._offering[capability] = dict(sorted(self._offering[capability].items()))
        self._unsorted.discard(capability)
        keys = self._offering.get(capability, ())
        return self.select_eligible(keys, capability, requester, verification)

    def list_eligible_members(
        self, capability: bytes, requester: bytes, verification: Verification | None = "exact"
    ) -> list[bytes]:
        """The members among `list_eligible`, ascending, without scanning other sellers."""
        return self.select_eligible(self.committee.members, capability, requester, verification)

    def select_eligible(
        self,
        keys: Iterable[bytes],
        capability: bytes,
        requester: bytes,
        verification: Verification | None,
    ) -> list[bytes]:
        """The sellers among `keys` that `list_eligible` would return, in the order of `keys`."""
        offering = self._offering.get(capability, {})
        return [
            key
            for key in keys
            if key in offering
            and verification in (None, offering[key])
            and key != requester
            and not (agent := self.agents[key]).banned
            and (not agent.buyers or agent.serves(capability, requester))
            and self.get_standing_bond(key) >= self.parameters.bond_min
        ]

    def list_workers(self, task: Task) -> list[bytes]:
        """Sellers that may execute a task, ascending: eligible, with the bond that it needs."""
        eligible = self.list_eligible(task.capability, task.requester, task.terms.verification)
        able = self.select_able(eligible, task.capability, task.terms)
        return [key for key in able if self.get_standing_bond(key) >= task.bond_min]

    def select_able(self, keys: list[bytes], capability: bytes, terms: TaskTerms) -> list[bytes]:
        """The sellers among `keys` that can run a task with these terms. Such a seller meets the
        hardware needs, is not on the buyer's `avoid` list, and offers the work with the same way of
        checking. If the task is a pack (has many inputs), the seller must accept packs."""
        if needs := terms.needs:
            keys = [
                key
                for key in keys
                if (resources := self.agents[key].resources) and resources.meets(needs)
            ]
        if avoided := terms.avoid:
            keys = [key for key in keys if key not in avoided]
        return [
            key
            for key in keys
            for offered in self.agents[key].capabilities
            if offered.id == capability
            and offered.way == terms.way
            and (offered.packs or not terms.items)
        ]

    def has_verifiers(self, capability: bytes, requester: bytes, terms: TaskTerms) -> bool:
        """Whether enough members could run a task with these terms to agree on its result."""
        members = self.list_eligible_members(capability, requester)
        able = len(self.select_able(members, capability, terms))
        if not (terms.needs or terms.avoid):
            return able >= self.agreeing_min
        return able >= self.count_checkers_min(capability, requester, terms)

    def count_checkers_min(self, capability: bytes, requester: bytes, terms: TaskTerms) -> int:
        """How many members must be able to run a checked task that has hardware needs or an `avoid`
        list.

        A buyer could use those terms to choose its checkers. So if they rule out any member,
        `agreeing_min` members must remain in addition to the f members that the buyer may control.
        """
        members = self.list_eligible_members(capability, requester, terms.verification)
        unrestricted = self.select_able(members, capability, drop_seller_filters(terms))
        required = self.agreeing_min
        if len(self.select_able(unrestricted, capability, terms)) < len(unrestricted):
            buyer_seats = 1 if self.committee.is_member(requester) else 0
            required += max(0, self.committee.f - buyer_seats)
        return required

    def is_offered_otherwise(self, capability: bytes, verification: Verification) -> bool:
        """True when somebody offers the capability, but with another verification."""
        return any(kind != verification for kind in self._offering.get(capability, {}).values())

    def is_banned(self, key: bytes) -> bool:
        agent = self.agents.get(key)
        return agent is not None and agent.banned

    # --- stages of a task --------------------------------------------------------------------

    def add_task(self, task: Task) -> None:
        self.tasks[task.id] = task
        self.enqueue(task)

    def enqueue(self, task: Task, pause_ms: int = 0) -> None:
        """Put a task at the end of its queue for the next bidding, after a pause if it has one."""
        self.leave_stage(task)
        task.stage = "queued"
        task.stage_deadline_ms = self.last_bidding_ms(task)
        task.queued_ms = self.time_ms + pause_ms
        if pause_ms:
            self.schedule(task, min(task.queued_ms, task.stage_deadline_ms))
        else:
            self.join_queue(task)

    def join_queue(self, task: Task) -> None:
        waiting = self.queue.setdefault(task.capability, OrderedDict())
        waiting[task.number] = task
        # A retried task has already waited for its turn.
        if task.rules.waiting_for_room and task.round:
            waiting.move_to_end(task.number, last=False)
        due_ms = (
            self.time_ms + QUEUE_CHECK_MS
            if task.rules.waiting_for_room
            else self.lone_bidding_ms(task)
        )
        self.schedule(task, min(due_ms, task.stage_deadline_ms))

    def is_pausing(self, task: Task) -> bool:
        """True for a queued task whose pause is not over."""
        return task.number not in self.queue.get(task.capability, ())

    def dequeue(self, task: Task) -> None:
        waiting = self.queue[task.capability]
        del waiting[task.number]
        if not waiting:
            del self.queue[task.capability]

    def lone_bidding_ms(self, task: Task) -> int:
        """From this time on a queued task is auctioned even if there is a single bidder."""
        return task.queued_ms + self.get_parameters(task).bid_phase_ms

    def last_bidding_ms(self, task: Task) -> int:
        """No agreement begins later than this, so each has its whole lease."""
        lease_ms = compute_lease_ms(self.get_parameters(task), task.terms)
        return task.deadline_ms - lease_ms - task.terms.grace_ms

    def enter_stage(self, task: Task, stage: Phase, parties: Iterable[bytes], time_ms: int) -> None:
        """Wait until each party has answered, or for `time_ms` milliseconds of agreed time."""
        self.leave_stage(task)
        task.stage = stage
        task.stage_deadline_ms = self.time_ms + time_ms
        self.await_parties(task, parties)
        due_ms = task.stage_deadline_ms
        if stage in ("bid_commit", "bid_reveal"):
            self._begin_bidding(task)
            if task.rules.waiting_for_room and not task.stalled_by:
                due_ms = self.time_ms + max(1, time_ms // STALL_PARTS)
            due_ms = min(due_ms, self.last_bidding_ms(task))
        self.schedule(task, due_ms)
        self.touch(task)

    def stall(self, task: Task) -> None:
        """Release the capacity that a slow auction reserved at the bidders that have answered."""
        self._end_bidding(task)
        task.stalled_by = tuple(task.waiting)
        self._begin_bidding(task)
        self.schedule(task, min(task.stage_deadline_ms, self.last_bidding_ms(task)))

    def list_invitations(self, key: bytes) -> list[Task]:
        """The tasks whose open auctions invited the seller, in the order they were opened."""
        return [task for _, task in sorted(self._invited.get(key, {}).items())]

    def _begin_bidding(self, task: Task) -> None:
        self.bidding[task.number] = task
        invited = tuple(task.invited)
        claimed = (task.stalled_by or invited) if task.rules.waiting_for_room else ()
        self._auction_sellers[task.number] = (invited, claimed)
        for key in invited:
            self._invited.setdefault(key, {})[task.number] = task
        for key in claimed:
            claims = self._claims.setdefault(key, {})
            claims[task.capability] = claims.get(task.capability, 0) + CLAIM_PARTS // len(invited)
        self._changed.update(claimed)

    def _end_bidding(self, task: Task) -> None:
        del self.bidding[task.number]
        invited, claimed = self._auction_sellers.pop(task.number)
        for key in invited:
            del self._invited[key][task.number]
        for key in claimed:
            claims = self._claims[key]
            claims[task.capability] -= CLAIM_PARTS // len(invited)
            if not claims[task.capability]:
                del claims[task.capability]
        self._changed.update(claimed)

    def leave_stage(self, task: Task) -> None:
        """Take the task out of its present stage: out of the queue or auction, and waiting for
        nobody."""
        if task.stage == "queued" and task.number in self.queue.get(task.capability, ()):
            self.dequeue(task)
        self.forget_parties(task)
        if task.number in self.bidding:
            self._end_bidding(task)
        if task.executor is not None:  # its agreement may have ended
            self._changed.add(task.executor)

    def set_overdue(self, task: Task) -> None:
        """Mark the stage as past its deadline. Members then report which of the awaited operations
        they have received but not yet ordered."""
        self.mark_overdue(task)
        due_ms = self.time_ms + self.parameters.inventory_phase_ms
        if task.stage in ("bid_commit", "bid_reveal"):
            due_ms = min(due_ms, self.last_bidding_ms(task))
        self.schedule(task, due_ms)

    def remove_task(self, task: Task) -> None:
        self.leave_stage(task)
        del self.tasks[task.id]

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

    def restore_indexes(self, queued: Sequence[bytes]) -> None:
        """Rebuild the indexes from the tasks and sellers of a loaded state. `queued` lists the ids
        of the queued tasks in queue order."""
        for key, agent in sorted(self.agents.items()):
            for capability in agent.capabilities:
                self._offering.setdefault(capability.id, {})[key] = capability.verification
        self._changed.update(self.agents)
        for id_ in queued:
            task = self.tasks[id_]
            self.queue.setdefault(task.capability, OrderedDict())[task.number] = task
        self.restore_stages()
        for task in self.tasks.values():
            if task.stage in ("bid_commit", "bid_reveal"):
                self._begin_bidding(task)
            if task.executor is not None:
                self.agents[task.executor].active += 1
                if task.is_sampled:
                    self.agents[task.executor].spot_tasks += (task.id,)


def _make_reputation(committee: Committee) -> ReputationView:
    view = ReputationView()
    if committee.rules.compact_state:
        view.forget_counted()
    return view
