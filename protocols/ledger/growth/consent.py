"""An owner's advance consent to further committees: with which peers, and with how many credits.

A grown committee is one that the founding committee (`main`) formed under the name `grown-N`. A
worker is a seller that is not a member.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass

from protocols.genesis import Parameters
from protocols.ledger.committee_model import Formed
from protocols.ledger.members.committees import FORMED_MEMBERS_MIN
from protocols.ledger.state import EconomyState
from protocols.pbft.committee import Committee

GROWN_MAX = 15
"""The most grown committees of one group of peers. A buyer must follow the logs of them all."""
RESERVED_FEES = 20
"""An account keeps credits for this many operations' fees, and transfers no smaller sum."""
_NAME = re.compile(r"grown-[0-9]+")


@dataclass(frozen=True, slots=True)
class GrowthConsent:
    """An owner's settings. `peers` are the peers that the owner named as trusted, and `me`.

    At most `credits_max` credits are in grown committees at a time. A member or worker that joins
    one takes a `bond` (credits to lock) and `free` credits there. A queue of `queue_tasks` tasks
    counts as long. If it stays long for `queue_ms`, a new committee is proposed.
    """

    me: bytes
    peers: frozenset[bytes]
    credits_max: int
    bond: int
    free: int
    queue_tasks: int
    queue_ms: int

    def compute_bond_and_free(self, parameters: Parameters) -> tuple[int, int]:
        """The bond and the free credits of a member or a worker, raised to what the rules need."""
        return max(self.bond, parameters.bond_min, 1), max(self.free, compute_reserve(parameters))


def compute_reserve(parameters: Parameters) -> int:
    """The free credits that an account keeps for fees."""
    return max(1, RESERVED_FEES * parameters.operation_fee)


def can_spare(consent: GrowthConsent, main: EconomyState, allowance: int, amount: int) -> bool:
    """Whether `amount` credits may leave the founding committee now. They must fit into `allowance`
    (see `compute_allowance`), and leave enough for fees.
    """
    free = main.stake.get(consent.me, "free") - compute_reserve(main.parameters)
    return amount <= min(allowance, free)


def is_grown(name: str) -> bool:
    """Whether a committee's name is that of a grown one."""
    return _NAME.fullmatch(name) is not None


def list_grown(consent: GrowthConsent, main: EconomyState) -> list[Formed]:
    """The grown committees that named peers founded, the oldest first."""
    return [
        formed
        for formed in main.formed()
        if is_grown(formed.name) and consent.peers.issuperset(formed.members)
    ][:GROWN_MAX]


def is_trusted(consent: GrowthConsent, committee: Committee) -> bool:
    """Whether at most f members, the faults that the committee tolerates, are not named peers."""
    return sum(key not in consent.peers for key in committee.members) <= committee.f


def can_export(committee: Committee) -> bool:
    """Whether a committee has enough members for credits to leave it."""
    return committee.n >= FORMED_MEMBERS_MIN


def sum_credits(me: bytes, state: EconomyState) -> int:
    """All credits of an account in one committee."""
    return sum(state.stake.get(me, bucket) for bucket in ("free", "bonded", "locked", "escrow"))


def compute_allowance(
    consent: GrowthConsent, main: EconomyState, grown: Iterable[EconomyState], in_transit: int
) -> int:
    """The credits that the owner's limit still allows to go to grown committees. `in_transit`
    credits have been sent there and have not arrived yet.
    """
    promised = main.stake.get(consent.me, "transit")
    held = sum(sum_credits(consent.me, state) for state in grown)
    return max(0, consent.credits_max - held - promised - in_transit)


def has_joined(me: bytes, state: EconomyState) -> bool:
    """Whether the account has a bond in this committee, or has ever offered work there."""
    return state.stake.get(me, "bonded") > 0 or state.get_agent(me) is not None
