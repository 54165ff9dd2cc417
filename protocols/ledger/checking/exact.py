"""The `exact` way of checking: members run the task again and must get the same bytes.

A task is checked with the probability `audit_ppm`.
"""

from typing import TYPE_CHECKING

from crdt.facts.tasks import PPM, TaskTerms
from protocols.genesis import MEMBERS_MAX, Parameters
from protocols.ledger.checking.base import Checking

if TYPE_CHECKING:
    from protocols.ledger.books import Books
    from protocols.ledger.task_model import Task


class Exact(Checking):
    name = "exact"
    needs_members = reruns = takes_packs = True
    delivers_first = False

    def count_fees(self, rules: Parameters, members: int, terms: TaskTerms) -> int:
        return members

    def count_draws(self, fees: int, check_fee: int) -> int:
        return fees if check_fee else MEMBERS_MAX

    def compute_bond(self, rules: Parameters, terms: TaskTerms, budget: int) -> int:
        """The least bond that deters a seller from lying on all the tasks that it may hold, if each
        is checked with probability p: p * bond > 2 * budget * `awards_active_max`.
        """
        if terms.audit_ppm == PPM:
            return 0
        return 2 * budget * rules.awards_active_max * PPM // terms.audit_ppm + 1

    def can_decide(self, books: Books, task: Task) -> bool:
        committed = [key for key, work in task.works.items() if work.commitment is not None]
        members = [
            key for key in committed if books.committee.is_member(key) and not books.is_banned(key)
        ]
        return len(members) >= books.agreeing_min
