"""Chooses the grown committee (a further one, formed under load) that a worker joins, and plans the
operations that take its bond there. A worker is a seller that is not a member.

A committee has room while it has less than an equal share of the founding committee's workers.
Workers take turns to join, so that its load report can catch up before too many have come.
"""

import hashlib
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from protocols.ledger.committee_model import Formed
from protocols.ledger.growth.consent import GrowthConsent, can_spare, has_joined, list_grown
from protocols.ledger.growth.load import CommitteeLoad, count_workers
from protocols.ledger.operations.operation import Bond, Export
from protocols.ledger.state import EconomyState

FILL_MS_MAX = 120_000
TURN_INTERVAL_MS = 4_000
"""Workers' turns are this far apart, or less if filling a committee would exceed FILL_MS_MAX."""
DISTANCE_FACTOR = 20
"""A worker's turn is delayed by this many times its round-trip time to the committee, so that
nearby workers join first.
"""
ROUND_TRIP_OFFSET_MS = 20
"""Added to each round-trip time, so that differences far below it hardly count."""


@dataclass(slots=True)
class CommitteeChooser:
    """Chooses the grown committees of one worker."""

    consent: GrowthConsent
    _waited_ms: dict[bytes, int] = field(default_factory=dict)
    """By committee, for how long it has had room."""
    _joinable: dict[bytes, tuple[int, int]] = field(default_factory=dict)
    """For each committee that this worker may join now: its number of workers, and the time since
    this worker's turn came.
    """

    def update_joinable(
        self,
        main: EconomyState,
        reports: Mapping[bytes, CommitteeLoad],
        joined: Collection[bytes],
        allowance: int,
        elapsed_ms: int,
    ) -> list[Formed]:
        """The committees that have room and that it is this worker's turn to join.

        The caller measures the round-trip times to them, and passes those to `choose`. `joined` are
        the committees in which this worker works already; the more there are, the later its turn
        comes.
        """
        consent = self.consent
        grown = list_grown(self.consent, main)
        waited_before = self._waited_ms
        self._waited_ms = {}
        self._joinable = {}
        candidates = [
            formed
            for formed in grown
            if formed.committee in reports and formed.committee not in joined
        ]
        credits_needed = sum(consent.compute_bond_and_free(main.parameters))
        can_join = main.get_offer(consent.me) and can_spare(
            consent, main, allowance, credits_needed
        )
        if not candidates or not can_join:
            return []
        members = {key for formed in grown for key in formed.members}
        equal_share = -(-count_workers(main, members) // (len(grown) + 1))
        round_ms = max(1, (len(grown) + 1) * min(equal_share * TURN_INTERVAL_MS, FILL_MS_MAX))
        for id_ in (formed.committee for formed in candidates):
            if reports[id_].workers < equal_share:
                waited_ms = self._waited_ms[id_] = waited_before.get(id_, 0) + elapsed_ms
                draw = int.from_bytes(hashlib.sha256(id_ + consent.me).digest())
                turn_ms = len(joined) * round_ms + draw % round_ms
                if waited_ms >= turn_ms:
                    self._joinable[id_] = (reports[id_].workers, waited_ms - turn_ms)
        return [formed for formed in candidates if formed.committee in self._joinable]

    def choose(self, round_trips_ms: Mapping[bytes, int]) -> bytes | None:
        """Choose among the committees that `update_joinable` returned, preferring few workers and a
        short round trip. A committee that is missing from `round_trips_ms` is unreachable, and is
        not chosen.
        """
        ranked = [
            ((workers + 1) * (round_trips_ms[id_] + ROUND_TRIP_OFFSET_MS), id_)
            for id_, (workers, late_ms) in self._joinable.items()
            if id_ in round_trips_ms and late_ms >= DISTANCE_FACTOR * round_trips_ms[id_]
        ]
        return min(ranked)[1] if ranked else None


def plan_move(
    consent: GrowthConsent,
    main: EconomyState,
    target: EconomyState,
    allowance: int,
    in_transit: int,
) -> Export | Bond | None:
    """The next operation towards having a bond (locked credits) in the committee `target`.

    First comes an `Export`, submitted to the founding committee, which transfers the credits. Then
    comes a `Bond`, submitted in `target`. A bond that was fined or withdrawn is never topped up.
    """
    if in_transit or has_joined(consent.me, target):
        return None
    bond, free = consent.compute_bond_and_free(target.parameters)
    missing = bond + free - target.stake.get(consent.me, "free")
    if missing <= target.parameters.operation_fee:
        return Bond(bond)
    is_allowed = can_spare(consent, main, allowance, missing)
    if is_allowed:
        return Export(target.committee.id, consent.me, missing)
    return None
