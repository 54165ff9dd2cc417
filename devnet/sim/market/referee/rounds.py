"""Checks that a simulated task fails only for a valid reason, from version 5 of the rules on.

A task gets a limited number of rounds (attempts), each with its own auction. A round in which the
sellers were merely busy must not count against that limit. A fact is one record of the log, and
`fold` is the state that the referee rebuilds from facts. Codes such as A2 or W5 name the invariants
of docs/development/testing.md.
"""

from typing import TYPE_CHECKING

from crdt.facts import Fact, TaskEnded, Unsold
from devnet.sim.market.referee.fold import MILLION, Breach, LogFold, LoggedTask

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld

WAITING = "W3 waiting costs no round"
ROUND_MAX = 255


class Rounds:
    """The part of the referee that counts failed rounds. `failed` has the sellers that failed each
    task. Its methods raise Breach. Call `check` with each fact before `fold.apply`."""

    def __init__(self, world: MarketWorld, fold: LogFold, failed: dict[bytes, set[bytes]]):
        self.world = world
        self.fold = fold
        self._failed = failed

    def check(self, fact: Fact) -> None:
        if not isinstance(fact, Unsold | TaskEnded):
            return
        job = self.fold.jobs[fact.task]
        if not job.under_v5 or job.mode == "votes":
            return
        if isinstance(fact, Unsold):
            self._check_unsold(fact, job)
        elif fact.outcome == "failed" and not job.is_decided:
            self._check_failure(fact, job)

    def _check_unsold(self, fact: Unsold, job: LoggedTask) -> None:
        """Check that a round is not counted as failed if a seller wanted the task and was only
        busy."""
        round_ = job.round
        if fact.busy or round_.executor is not None:
            return
        bidders = {key for key, price in round_.opened.items() if price <= round_.caps[key]}
        if (bidders | round_.busy) & set(self._list_present(job)):
            raise Breach(WAITING, f"round {fact.round} counts, although an agent was only busy")

    def _check_failure(self, fact: TaskEnded, job: LoggedTask) -> None:
        """Check that a task fails only when its rounds or its time are used up, or no seller is
        left."""
        rules = self.world.state.parameters
        last_ms = job.deadline_ms - (job.lease_ms or rules.work_phase_ms)
        is_used_up = job.failures >= rules.rounds_max or job.round.number >= ROUND_MAX
        if is_used_up or self.world.state.time_ms >= last_ms:
            return
        left = self._list_present(job) if fact.deserted else self._list_left(job)
        if left and (not fact.deserted or self._has_checkers(job)):
            raise Breach(WAITING, f"a task fails after {job.failures} rounds, with agents left")

    def _has_checkers(self, job: LoggedTask) -> bool:
        """Whether enough sellers offer the task's capability (task type) for a result to be
        checked."""
        state = self.world.state
        offering = self.fold.list_fitting(state.parameters.bond_min, job)
        if job.mode == "exact":
            return sum(map(state.committee.is_member, offering)) > max(1, state.committee.f)
        return job.mode == "accepted" or len(offering) > job.panel // 2 + 1

    def _list_present(self, job: LoggedTask) -> list[bytes]:
        return [key for key in self._list_left(job) if key not in self.fold.paused]

    def _list_left(self, job: LoggedTask) -> list[bytes]:
        """The sellers that may run the task, advertise a price within its budget, and have not
        failed it.
        """
        rules = self.world.state.parameters
        bond_min = rules.bond_min
        if job.audit_ppm < MILLION:
            at_risk = 2 * job.budget * rules.awards_active_max * MILLION // job.audit_ppm
            bond_min = max(bond_min, at_risk + 1)
        eligible = self.fold.list_fitting(bond_min, job)
        fitting = (key for key in eligible if self.fold.compute_cap(key, job) <= job.budget)
        return [key for key in fitting if key not in self._failed.get(job.id, ())]

    def finish(self) -> None:
        """If nobody cheats, check that each good input got a result and each bad one a rejection,
        unless its budget is below what sellers ask."""
        world = self.world
        if world.attacking and (world.plan.cheats or world.plan.leaders):
            return
        for job in self.fold.done.values():
            errand = world.errands[job.input]
            is_ordinary = job.budget == errand.budget and job.audit_ppm == MILLION
            if not is_ordinary or job.mode == "votes" or not job.under_v5:
                continue
            is_rejected = job.rejection is not None
            outcome = self.fold.ended[job.id]
            if is_rejected != (errand.flaw == "rejected") or is_rejected == (outcome == "settled"):
                raise Breach("W7 honest markets finish", f"errand {errand.number} is {outcome}")
