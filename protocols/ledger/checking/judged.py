"""The `judged` way of checking: a paid panel of judges scores the task's output."""

from crdt.facts.tasks import TaskTerms
from protocols.genesis import Parameters
from protocols.ledger.checking.base import Checking


class JudgedChecking(Checking):
    name = "judged"
    sealing = "judge"
    opening = "reveal_score"
    is_scored = True

    def get_check_ms(self, rules: Parameters, terms: TaskTerms) -> int:
        return rules.work_phase_ms

    def count_fees(self, rules: Parameters, members: int, terms: TaskTerms) -> int:
        """Fees for one panel in each round, and for one extra panel."""
        return terms.panel * (rules.rounds_max + 1)
