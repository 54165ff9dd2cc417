"""The methods ("ways") of checking a task's result, as one strategy class for each.

`read_checking` derives the way from a task's terms, and `Task.checking` keeps it. Other code asks
that object who checks, what they run, and what that costs. `tasks/steps.py` has each way's stages.
"""

from msgspec import UNSET

from crdt.facts.tasks import TaskTerms, Verification
from protocols.ledger.checking.accepted import AcceptedChecking
from protocols.ledger.checking.base import Checking as Checking
from protocols.ledger.checking.exact import Exact
from protocols.ledger.checking.judged import JudgedChecking
from protocols.ledger.checking.spot import SpotByMembers, SpotByWorkers
from protocols.ledger.checking.tolerance import AllWithinTolerance, SpotWithinTolerance
from protocols.ledger.checking.votes import VotedChecking

_SAMPLING = (SpotByMembers, SpotByWorkers, SpotWithinTolerance, AllWithinTolerance)
WAYS = {
    way.name: way() for way in (Exact, JudgedChecking, AcceptedChecking, VotedChecking, *_SAMPLING)
}
"""All ways by name. The `verification` of an offer or a ledger row is one of these names."""


def read_checking(terms: TaskTerms, verification: Verification | None = None) -> Checking:
    """The way of checking that the terms ask for. If they allow judges as a fallback (`or_judged`),
    `verification` is the way that the committee chose."""
    if terms.tolerance is UNSET:
        return WAYS[terms.checks or verification or terms.verification]
    way = SpotWithinTolerance if (terms.checks or "").startswith("spot") else AllWithinTolerance
    return WAYS[way.name]
