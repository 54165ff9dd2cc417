"""The `accepted` way of checking: there are no checkers, and the buyer decides what to pay."""

from crdt.facts.tasks import TaskTerms
from protocols.ledger.checking.base import Checking


class AcceptedChecking(Checking):
    name = "accepted"
    is_unchecked = takes_packs = returns_files = may_pay_part = True

    def count_readers(self, members: int, terms: TaskTerms) -> int:
        return 0
