"""Genesis: the file that defines a network. Its digest is the network id.

The file is JSON for people. What is hashed is the deterministic CBOR of its content, so white
space and the order of keys do not matter and every value does.
"""

import hashlib
from typing import Annotated

import msgspec

from crdt.facts import is_transit_account
from crdt.facts.auctions import BIDDERS_MAX, BUNDLES_MAX, LOTS_MAX
from crdt.facts.tasks import Score
from crdt.facts.upgrades import Semantics
from identity import keys, schema
from identity.errors import EconodeError, InvalidBytes
from identity.schema import Amount, Name, Positive, TimeMs
from protocols.ledger.named_rules import SINCE, get_rules
from protocols.ledger.successor.predecessor import Predecessor
from protocols.pbft.committee import Committee

MEMBERS_MAX = 100
ACCOUNTS_MAX = 10_000
GENESIS_BYTES_MAX = 4 * 1024 * 1024
PPM = 1_000_000

CommitteeName = Annotated[
    str, msgspec.Meta(min_length=1, max_length=32, pattern=r"^[a-z0-9]([a-z0-9_-]*[a-z0-9])?\Z")
]
"""The name of a committee, restricted so that it can be used in a command line and in a URL."""
Ppm = Annotated[int, msgspec.Meta(ge=0, le=PPM)]


class InvalidGenesis(EconodeError):
    """The genesis is not valid; the message names the field and the problem."""


AUCTION_WORK_MAX = 1_000_000_000
"""The upper bound of `auction_work_max`, and so of the work needed to verify a result."""


class Parameters(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """Rules of a network, set at genesis. Times are agreed time in milliseconds."""

    operation_fee: Amount = 1
    """Credits that each operation pays to the treasury. From version 2 of the rules on, an
    operation that the rules wait for, such as a bid, is free.
    """
    bond_min: Amount = 1_000
    """A seller with a smaller bond is not invited to auctions."""
    deposit_ppm: Ppm = 500_000
    """Bid and task deposit, as a share of the task's budget."""
    verifier_fee_ppm: Ppm = 100_000
    """The pay of each checker that agreed with the result, as a share of the budget."""
    bonus_ppm: Ppm = 50_000
    """Bonus for an excellent result, as a share of the price paid."""
    failure_slash_ppm: Ppm = 100_000
    """Share of the task deposit that burns when the seller reports a failure."""
    timeout_slash_ppm: Ppm = 250_000
    """Share of the task deposit that burns when a lease or a reveal is missed."""
    awards_active_max: Annotated[int, msgspec.Meta(ge=1, le=64)] = 8
    """The most unverified tasks that one seller may hold, so that one low bidder cannot win all
    tasks. From version 5 of the rules on, it is multiplied by the number of times that the seller's
    bond covers `bond_min`."""
    rounds_max: Annotated[int, msgspec.Meta(ge=1, le=15)] = 4
    """Auctions of one task at most: the first and the re-auctions."""
    bid_phase_ms: Positive = 4_000
    """Time to commit, and again to reveal, a bid. A phase closes early when all have responded."""
    work_phase_ms: Positive = 15_000
    """Time for a seller to run a task (its lease), and for a checker to commit to a result."""
    reveal_phase_ms: Positive = 4_000
    """Time to reveal results once commitments are closed."""
    lease_ms_max: Positive = 7 * 24 * 3_600_000
    """Longest lease that a buyer may choose, and longest grace period after it."""
    heartbeat_ms_min: Positive = 1_000
    """Shortest time between two heartbeats that a buyer may ask for."""
    delivery_phase_ms: Positive = 15_000
    """For a task that no checker runs again: the seller's time to reveal its result, and to show
    that members hold it."""
    accept_phase_ms: Positive = 3_600_000
    """Time for a buyer to accept or reject a result, unless its task sets another."""
    poor_pay_ppm: Ppm = 500_000
    """What a poor result that is of some use (late, or judged so) is paid, as a share of the
    price."""
    cancel_pay_ppm_min: Ppm = 250_000
    """The least that a seller is paid when the buyer cancels, as a share of the price."""
    score_excellent: Score = 80
    """The least median score of a panel for the grade excellent. The result must also arrive within
    the first half of the lease."""
    score_satisfactory: Score = 50
    """The least median score for the grade satisfactory."""
    score_poor: Score = 20
    """The least median score for the grade poor, which is paid in part. Below it, a result is
    useless.
    """
    score_tolerance: Score = 20
    """A judge farther than this from the median is not paid."""
    inventory_phase_ms: Positive = 20_000
    """After a phase's deadline, members list the operations for it that they have received but that
    are not ordered yet (inventories). This is the longest wait for those lists and operations. It
    outlasts two view changes, so a primary that censors an operation is replaced first."""
    snapshot_settlements: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 20
    """Settlements between two reputation snapshots, at least."""
    snapshot_ms_min: TimeMs = 60_000
    """The least agreed time between two reputation snapshots. A rater's bond limits the total
    weight of its ratings in each such interval, so it cannot dilute sellers' past ratings faster by
    opening many cheap tasks."""
    tasks_open_max: Annotated[int, msgspec.Meta(ge=1, le=100_000)] = 10_000
    """Tasks that may be under way at once in a committee."""
    auctions_open_max: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 256
    """The most general auctions under way at once in a committee, counting those that await
    delivery."""
    auction_lots_max: Annotated[int, msgspec.Meta(ge=1, le=LOTS_MAX)] = LOTS_MAX
    """The most lots in one auction."""
    auction_bidders_max: Annotated[int, msgspec.Meta(ge=1, le=BIDDERS_MAX)] = BIDDERS_MAX
    """The most bidders in one auction. A combinatorial auction admits fewer; see
    `auction_bundles_total_max`."""
    auction_bundles_max: Annotated[int, msgspec.Meta(ge=1, le=BUNDLES_MAX)] = 32
    """The most bundles (sets of lots, each with a price) in one bid of a combinatorial auction."""
    auction_bundles_total_max: Annotated[int, msgspec.Meta(ge=1, le=16_384)] = 2_048
    """The most bundles in all bids of one auction. The auction admits this number divided by
    `auction_bundles_max` bidders."""
    auction_work_max: Annotated[int, msgspec.Meta(ge=0, le=AUCTION_WORK_MAX)] = 8_000_000
    """Work, in simplex tableau cells, that members spend on the winners of a combinatorial auction,
    and again on their payments: at most some tenths of a second each. An auction that is not solved
    by then waits for submitted solutions.
    """
    auction_solution_ms: Positive = 10_000
    """How long accounts may submit better winners for an auction that members could not solve."""
    auction_phase_ms_min: Positive = 1_000
    """Shortest time for bids, for opening them, for delivering and for accepting."""
    price_interval_ms: Positive = 60_000
    """How long a posted price stands before demand moves it."""
    price_target_ppm: Annotated[int, msgspec.Meta(ge=1, le=PPM)] = 500_000
    """The share of the sellers' capacity in use at which the posted price stays constant."""
    halt_deviation_ppm: Annotated[int, msgspec.Meta(ge=1, le=PPM)] = 100_000
    """How far awarded prices may be off their mean before the market is halted."""
    halt_window_ms: Annotated[int, msgspec.Meta(ge=1_000)] = 300_000
    """The period over which awarded prices are averaged, to decide on a market's halt."""
    halt_after_ms: Positive = 15_000
    """How long all awarded prices must have been too far off their mean before a halt."""
    halt_awards_min: Annotated[int, msgspec.Meta(ge=1, le=100_000)] = 32
    """The least number of awards within the window for a halt: fewer give no reliable mean."""
    halt_ms: Amount = 300_000
    """How long a market is halted; 0 halts none."""
    halt_markets: bool | msgspec.UnsetType = msgspec.UNSET
    """Whether markets can be halted under version 2 of the rules and later; see `wants_halts`."""
    bid_interval_ms: Positive = 100
    """A bidder in general auctions may bid once in this time, on the average."""
    bid_burst: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 100
    """How many bids a bidder in general auctions may make at once, before `bid_interval_ms`
    applies."""
    variables_open_max: Annotated[int, msgspec.Meta(ge=1, le=1_000)] = 64
    """The most coordination variables that may be open at once in a committee."""
    variable_phase_ms_min: Positive = 1_000
    """The shortest term for which the right to set a coordination variable may be sold."""
    variable_report_ms: Positive = 20_000
    """Time for members to commit to their measurements of a variable, and again to reveal them. It
    outlasts two view changes. A phase closes early when all have responded.
    """
    member_bond_min: Amount = 10_000
    """The least bond that an account needs to join the committee."""
    seats_by_consent: Annotated[int, msgspec.Meta(ge=0, le=1)] | msgspec.UnsetType = msgspec.UNSET
    """1 if a new member needs a quorum's consent, from version 7 of the rules on. The default is 1
    in networks that `econode up` made, and 0 in all others.
    """
    epoch_changes_max: Annotated[int, msgspec.Meta(ge=1, le=MEMBERS_MAX)] = 1
    """Members that may join or leave by their own will at one change of epoch."""
    unbonding_ms: Positive = 14 * 24 * 3_600_000
    """How long a bond that is being withdrawn can still be slashed. A light client trusts no list
    of members older than this, because those members may have withdrawn their bonds."""
    checkpoint_batches: Annotated[int, msgspec.Meta(ge=10, le=10_000)] = 100
    """Batches between two checkpoints (K); the watermark window is twice that."""

    def wants_halts(self) -> bool:
        """Whether markets can be halted under version 2 of the rules and later. `halt_markets`
        decides if it is set. Otherwise they can if the genesis changed any of the `halt_*`
        parameters from its default."""
        if self.halt_markets is not msgspec.UNSET:
            return self.halt_markets
        return any(
            getattr(self, name) != getattr(_DEFAULT_PARAMETERS, name) for name in _HALT_PARAMETERS
        )


_DEFAULT_PARAMETERS = Parameters()
_HALT_PARAMETERS = (
    "halt_deviation_ppm",
    "halt_window_ms",
    "halt_after_ms",
    "halt_awards_min",
    "halt_ms",
)


class Member(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A founding member: its PeerId, its address (a multiaddr) and its credits."""

    peer: str
    address: Annotated[str, msgspec.Meta(max_length=256)]
    bond: Amount
    free: Amount


class Allotment(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Credits of an account that is not a member."""

    peer: str
    free: Amount


class Founding(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What a committee begins with: members, credits and rules."""

    name: Name
    created_ms: TimeMs
    members: Annotated[tuple[Member, ...], msgspec.Meta(min_length=1, max_length=MEMBERS_MAX)]
    accounts: Annotated[tuple[Allotment, ...], msgspec.Meta(max_length=ACCOUNTS_MAX)] = ()
    parameters: Parameters = msgspec.field(default_factory=Parameters)

    def compute_supply(self) -> int:
        """All credits of the network that this committee belongs to."""
        members = sum(member.bond + member.free for member in self.members)
        predecessor = self.get_predecessor()
        carried = predecessor.count_credits() if predecessor else 0
        return members + carried + sum(allotment.free for allotment in self.accounts)

    def get_semantics(self) -> int:
        """The version of the rules that the committee's log begins with."""
        return 1

    def complete_parameters(self) -> Parameters:
        """The parameters with `seats_by_consent` set to 0, as in every committee that another
        committee has formed. Any account with the bond may join it."""
        return msgspec.structs.replace(self.parameters, seats_by_consent=0)

    def get_predecessor(self) -> Predecessor | None:
        """The state that is taken over from a network that has lost its quorum."""
        return None

    def get_member_keys(self) -> tuple[bytes, ...]:
        """Public keys of the founding members, ascending."""
        return tuple(sorted(keys.parse_peer_id(member.peer) for member in self.members))


class Genesis(Founding, frozen=True, forbid_unknown_fields=True):
    """The content of genesis.json: it founds a network with its committee "main".

    Without `semantics` the log begins with version 1 of the rules.
    """

    semantics: Semantics | msgspec.UnsetType = msgspec.UNSET
    predecessor: Predecessor | msgspec.UnsetType = msgspec.UNSET

    def get_predecessor(self) -> Predecessor | None:
        return None if self.predecessor is msgspec.UNSET else self.predecessor

    def compute_origin(self) -> bytes:
        """The id of this network's earliest predecessor, or its own id if it has none."""
        predecessor = self.get_predecessor()
        return predecessor.origin if predecessor else self.compute_network_id()

    def get_semantics(self) -> int:
        return 1 if self.semantics is msgspec.UNSET else self.semantics

    def complete_parameters(self) -> Parameters:
        if self.parameters.seats_by_consent is not msgspec.UNSET:
            return self.parameters
        return msgspec.structs.replace(self.parameters, seats_by_consent=int(self.is_made_by_up()))

    def is_made_by_up(self) -> bool:
        """Whether the network has one founder, and the name that `econode up` derives from that
        founder's key. Earlier releases left no other sign of how a network was made.
        """
        founders = self.get_member_keys()
        return len(founders) == 1 and self.name == derive_network_name(founders[0])

    def compute_network_id(self) -> bytes:
        return hashlib.sha256(schema.encode(self)).digest()

    def make_committee(self) -> Committee:
        """The founding committee in its first epoch."""
        network = self.compute_network_id()
        id_ = compute_committee_id(network, MAIN_COMMITTEE)
        return Committee(network, id_, 0, self.get_member_keys(), semantics=self.get_semantics())


def derive_network_name(founder: bytes) -> str:
    """The name of a network that `econode up` makes. Do not change it: `is_made_by_up` recognises
    the name, and so it affects how batches are executed."""
    return f"net-{founder.hex()[:6]}"


def compute_committee_id(network: bytes, name: str) -> bytes:
    """The id of the committee called `name` in a network (the founding one is "main")."""
    return hashlib.sha256(b"econode/committee" + network + name.encode()).digest()[:16]


def compute_formed_id(network: bytes, parent: bytes, operation: bytes) -> bytes:
    """The id of the committee that the operation with this digest proposed in committee `parent`.
    The id covers the proposal, so consent to the id is consent to exactly those terms."""
    return hashlib.sha256(b"econode/formed" + network + parent + operation).digest()[:16]


MAIN_COMMITTEE = "main"


def parse_genesis(text: str | bytes) -> Genesis:
    """The genesis in a JSON text. Raises InvalidGenesis naming the field at fault."""
    if len(text) > GENESIS_BYTES_MAX:
        raise InvalidGenesis(f"larger than {GENESIS_BYTES_MAX} bytes")
    try:
        genesis = msgspec.json.decode(text, type=Genesis)
    except (msgspec.DecodeError, ValueError) as error:
        raise InvalidGenesis(str(error)) from None
    _check(genesis)
    return genesis


def decode_genesis(data: bytes) -> Genesis:
    """The genesis in the bytes whose digest is the network's id. Raises InvalidGenesis."""
    try:
        genesis = schema.decode(data, Genesis, size_max=GENESIS_BYTES_MAX)
    except InvalidBytes as error:
        raise InvalidGenesis(str(error)) from None
    _check(genesis)
    return genesis


def _check(genesis: Genesis) -> None:
    """Check beyond the schema: keys are valid and unique, and the supply fits into 63 bits."""
    seen: set[bytes] = set()
    for peer in (
        *(member.peer for member in genesis.members),
        *(account.peer for account in genesis.accounts),
    ):
        try:
            key = keys.parse_peer_id(peer)
            keys.check_public_key(key)
        except EconodeError as error:
            raise InvalidGenesis(f"peer {peer[:64]!r}: {error}") from None
        if is_transit_account(key):
            raise InvalidGenesis(f"peer {peer} stands for credits in transit")
        if key in seen:
            raise InvalidGenesis(f"peer {peer} stands twice")
        seen.add(key)
    if predecessor := genesis.get_predecessor():
        if not get_rules(genesis.get_semantics()).successors:
            raise InvalidGenesis(f"predecessor: since version {SINCE.successors} of the rules only")
        if flaw := predecessor.find_flaw(seen):
            raise InvalidGenesis(f"predecessor: {flaw}")
    if genesis.compute_supply() > schema.U63_MAX:
        raise InvalidGenesis("the credits add up to more than 2^63 - 1")


def dump_genesis(genesis: Genesis) -> str:
    """The JSON text of a genesis, indented for people."""
    return msgspec.json.format(msgspec.json.encode(genesis), indent=2).decode() + "\n"
