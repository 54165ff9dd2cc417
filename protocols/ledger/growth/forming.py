"""Decides when a node proposes a further ("grown") committee to relieve long task queues, with
which peers, and to which proposals it consents.

A peer is a member of at most one grown committee, since a second membership on the same machine
would add no capacity. Proposals and consents are read from the ledger, so a restart cannot repeat
one; it only resets the waiting time. `main` is the state of the founding committee, and `allowance`
the credits that the owner still allows to move to grown committees.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import count

from protocols.ledger.committee_model import Proposal
from protocols.ledger.growth.consent import (
    GROWN_MAX,
    GrowthConsent,
    can_export,
    can_spare,
    compute_reserve,
    is_grown,
    list_grown,
)
from protocols.ledger.growth.load import CommitteeLoad, count_waiting
from protocols.ledger.members.committees import FORMED_MEMBERS_MIN
from protocols.ledger.operations.operation import ConsentCommittee, FormCommittee
from protocols.ledger.state import EconomyState

FORMATION_MS = 60_000
"""The time that a proposal allows for consents. No proposal may tie up credits for longer."""
TURN_MS = 3_000
"""Each candidate waits this much longer than the one before it, so they do not propose at once."""
DOUBLINGS_MAX = 10
"""The wait doubles after each proposal that formed no committee, at most this many times."""


@dataclass(slots=True)
class CommitteeFounder:
    """Plans the operations by which a node proposes or joins a new committee.

    `pressure_ms` grows while every committee's queue is long, and shrinks at the same rate
    otherwise. The node proposes a committee once it reaches the waiting time.
    """

    consent: GrowthConsent
    pressure_ms: int = 0
    _failures: int = 0
    _grown_count: int = 0
    _watched_proposal: Proposal | None = None
    _missed_proposals: Counter[bytes] = field(default_factory=Counter)
    """For each peer, the number of proposals that expired without its consent."""

    def plan(
        self,
        main: EconomyState,
        reports: Mapping[bytes, CommitteeLoad],
        allowance: int,
        elapsed_ms: int,
    ) -> FormCommittee | ConsentCommittee | None:
        """The operation to submit now, if any, `elapsed_ms` after the last call. `reports` are the
        load reports of the grown committees, by id.
        """
        consent = self.consent
        pending = self._list_pending(main)
        self._track_outcomes(main, pending)
        seated = _list_seated(main)
        if consent.me in seated or main.is_banned(consent.me) or not can_export(main.committee):
            return None
        if pending:
            self.pressure_ms = 0
            acceptable = (
                proposal for proposal in pending if self._is_acceptable(main, proposal, allowance)
            )
            return next((ConsentCommittee(proposal.committee) for proposal in acceptable), None)
        grown_reports = [reports.get(formed.committee) for formed in list_grown(consent, main)]
        all_queues_long = all(report is not None and report.is_long for report in grown_reports)
        all_queues_long = all_queues_long and count_waiting(main) >= consent.queue_tasks
        candidates = self._list_candidates(main, seated)
        turn = candidates.index(consent.me) if consent.me in candidates else 0
        backoff_ms = consent.queue_ms << min(self._failures, DOUBLINGS_MAX)
        wait_ms = backoff_ms + turn * TURN_MS
        change_ms = elapsed_ms if all_queues_long else -elapsed_ms
        self.pressure_ms = max(0, min(self.pressure_ms + change_ms, wait_ms))
        if self.pressure_ms < wait_ms or not all_queues_long or len(grown_reports) >= GROWN_MAX:
            return None
        return self._propose(main, candidates, allowance)

    def _propose(
        self, main: EconomyState, candidates: list[bytes], allowance: int
    ) -> FormCommittee | None:
        me = self.consent.me
        (bond, free) = self.consent.compute_bond_and_free(main.parameters)
        members = [me, *(key for key in candidates if key != me)][:FORMED_MEMBERS_MIN]
        has_enough = len(members) == FORMED_MEMBERS_MIN
        if not has_enough or not can_spare(self.consent, main, allowance, bond + free):
            return None
        self.pressure_ms = 0
        self._failures += 1
        return FormCommittee(_choose_name(main), tuple(members), bond, free, FORMATION_MS)

    def _list_pending(self, main: EconomyState) -> list[Proposal]:
        """The pending proposals of grown committees whose proposer and members are named peers."""
        peers = self.consent.peers
        return [
            proposal
            for proposal in main.proposals()
            if is_grown(proposal.name)
            and proposal.proposer in peers
            and peers.issuperset(proposal.members)
        ]

    def _track_outcomes(self, main: EconomyState, pending: list[Proposal]) -> None:
        watched = self._watched_proposal
        books = main.books
        if watched and not (
            watched.committee in books.proposals or watched.committee in books.formed
        ):
            if watched.proposer != self.consent.me:  # `_propose` has counted this node's own
                self._failures += 1
            self._missed_proposals.update(set(watched.members).difference(watched.consented))
        self._watched_proposal = pending[0] if pending else None
        if (grown_count := len(list_grown(self.consent, main))) != self._grown_count:
            self._grown_count = grown_count
            self._failures = 0
            self.pressure_ms = 0

    def _is_acceptable(self, main: EconomyState, proposal: Proposal, allowance: int) -> bool:
        return (
            self.consent.me in proposal.members
            and proposal.deadline_ms - main.time_ms <= FORMATION_MS
            and can_spare(self.consent, main, allowance, proposal.bond + proposal.free)
        )

    def _list_candidates(self, main: EconomyState, seated: set[bytes]) -> list[bytes]:
        """The peers that could become members, the best first. Peers that missed fewer proposals
        come first; among equals, those that are not already members of the founding committee.
        """
        needed = sum(self.consent.compute_bond_and_free(main.parameters)) + compute_reserve(
            main.parameters
        )
        eligible = (
            key
            for key in self.consent.peers - seated
            if main.stake.get(key, "free") >= needed and not main.is_banned(key)
        )
        return sorted(
            eligible,
            key=lambda peer: (self._missed_proposals[peer], main.committee.is_member(peer), peer),
        )


def _list_seated(main: EconomyState) -> set[bytes]:
    """The accounts that have founded a grown committee, or have consented to one."""
    seated = {key for formed in main.formed() if is_grown(formed.name) for key in formed.members}
    return seated.union(
        *(proposal.consented for proposal in main.proposals() if is_grown(proposal.name))
    )


def _choose_name(main: EconomyState) -> str:
    """The first unused name. If two peers propose it at once, the committee refuses the second."""
    taken = {formed.name for formed in main.formed()} | {
        proposal.name for proposal in main.proposals()
    }
    return next(name for number in count(1) if (name := f"grown-{number}") not in taken)
