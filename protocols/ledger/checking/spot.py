"""Spot checks: checkers run a secret sample of a task's inputs (items) again, and must get the same
bytes as the seller.
"""

from typing import TYPE_CHECKING, Literal

from crdt.facts.tasks import PPM, TaskTerms
from protocols.genesis import Parameters
from protocols.ledger import sampling
from protocols.ledger.checking.base import Checking
from protocols.ledger.checking.exact import Exact
from protocols.ledger.refused import OperationRefused

if TYPE_CHECKING:
    from protocols.ledger.books import Books
    from protocols.ledger.task_model import Task


class SpotByMembers(Exact):
    name = "spot"
    sealing = "sample"
    opening = "open_sample"
    delivers_first = hides_output = True

    def check_terms(self, terms: TaskTerms) -> None:
        is_plain = terms.verification == "exact" and terms.audit_ppm == PPM
        if not is_plain or terms.or_judged or terms.sealed:
            raise OperationRefused("terms_not_for_spot_checks")

    def get_sampled(self, terms: TaskTerms) -> Literal["items"]:
        return "items"

    def count_fees(self, rules: Parameters, members: int, terms: TaskTerms) -> int:
        return max(members, sampling.WORKERS_MAX)

    def compute_held_fee(self, terms: TaskTerms, check_fee: int) -> int:
        return sampling.FEES_PER_MEMBER * self.compute_runs_fee(terms, check_fee, terms.items or 1)

    def compute_runs_fee(self, terms: TaskTerms, check_fee: int, runs: int) -> int:
        return sampling.compute_sample_fee(check_fee, terms.items or 1, runs)

    def compute_bond(self, rules: Parameters, terms: TaskTerms, budget: int) -> int:
        """The bond for one task; `tasks/spot_bonds.py` adds up the tasks that a seller holds."""
        return sampling.compute_bond_at_risk(rules, budget, terms.items or 1)

    def compute_withholding(self, rules: Parameters, task: Task) -> tuple[int, int]:
        """Not delivering costs as much as a lie. Otherwise a liar would deliver only when the
        checkers seem to have missed the lie.
        """
        return sampling.compute_spot_fine(task.price, task.items), rules.timeout_slash_ppm

    def has_rival_outputs(self, task: Task) -> bool:
        return False

    def list_run(self, task: Task, salt: bytes) -> list[int]:
        return list(task.spot.disputed) or sampling.list_sample(salt, task.items)

    def is_recheck(self, task: Task) -> bool:
        return bool(task.spot.disputed)

    def explain_wait(self, task: Task) -> str:
        if task.spot.disputed or task.stage == "acceptance":
            return "a spot check differs from its result, and that input is run again"
        return "its result waits for spot checks"


class SpotByWorkers(SpotByMembers):
    """Spot checks by any bonded sellers, where too few members offer the capability. The buyer
    decides about an item whose results differ.
    """

    name = "spot_by_workers"
    draws_members = False
    draws_workers = True
    needs_members = False
    compute_bond = Checking.compute_bond
    compute_withholding = Checking.compute_withholding

    def count_draws(self, fees: int, check_fee: int) -> int:
        return sampling.WORKERS_MAX

    def count_first(self, missing: int) -> int:
        return sampling.WORKERS_DRAWN

    def can_decide(self, books: Books, task: Task) -> bool:
        return any(
            party != task.executor and work.commitment is not None
            for party, work in task.works.items()
        )
