"""Compares a buyer's two options, checking all inputs or spot-checking a sample, by their
guarantee, cost and number of consensus batches.

Checkers run a seller's inputs again, and are paid a check fee. They are members of the committee,
or other sellers if too few members offer the work. If a task has a tolerance, results need only be
close. `requester` is the buyer.
"""

from dataclasses import dataclass

from msgspec.structs import replace

from crdt.facts import TaskTerms
from protocols.genesis import PPM
from protocols.ledger.books import Books
from protocols.ledger.checking import read_checking
from protocols.ledger.eligibility import list_eligible, select_able
from protocols.ledger.sampling import SAMPLE_ONE_IN, WORKERS_DRAWN, compute_spot_fine
from protocols.ledger.task_rules.spot_terms import choose_checks, has_comparers
from protocols.ledger.task_terms import compute_bond_min, compute_check_fee

STAGES = 6
"""The fewest consensus batches that a task takes, one for each stage: opening, committed bids,
revealed bids, the seller's committed result, the checkers' committed results, and the reveal of all
results. A spot-checked task takes one more, in which the seller delivers its result.
"""


@dataclass(frozen=True, slots=True)
class CheckChoice:
    """One way of checking. `promise` says in words what it guarantees. `fees` are the expected
    check fees of all planned tasks, and `runs_ppm` is how often an input is run again; both assume
    that the seller is not a member. `obstacle` is the reason for which the choice would be refused,
    or empty.
    """

    checks: str
    promise: str
    fees: int
    runs_ppm: int
    batches: int
    obstacle: str


def list_choices(
    books: Books, capability: bytes, requester: bytes, terms: TaskTerms, budget: int, count: int
) -> tuple[CheckChoice, CheckChoice]:
    """The choices "check all" and "spot checks", for `count` tasks with one input each."""
    parameters = books.parameters
    checkers = books.agreeing_min
    fees = count * compute_check_fee(parameters, terms, budget)
    if read_checking(terms).admits_any_pair:
        return _list_within_tolerance(books, capability, requester, terms, fees)
    checks = choose_checks(books, capability, requester, terms)
    promise = f"every result is right: {checkers} members agree on it"
    obstacle = "" if checks == "spot" else "too_few_verifiers"
    check_all = CheckChoice("all", promise, checkers * fees, checkers * PPM, STAGES, obstacle)
    eligible = select_able(books, list_eligible(books, capability, requester), capability, terms)
    if checks == "spot_by_workers":
        checkers = min(WORKERS_DRAWN, len(eligible) - 1)
        obstacle = ""
        promise = (
            "too few members offer the work,"
            f" so workers each run one input in {SAMPLE_ONE_IN} again; "
            "nobody is fined, and this node settles a dispute"
        )
    else:
        bond_min = compute_bond_min(parameters, replace(terms, checks="spot"), budget)
        if not obstacle and all(books.get_standing_bond(key) < bond_min for key in eligible):
            obstacle = "bonds_too_small_to_sample"
        promise = (
            f"a lie is a loss, but no single result is proven: verifiers each run one input in "
            f"{SAMPLE_ONE_IN} again,"
            f" and a wrong one costs {compute_spot_fine(1, 1)} times its price"
        )
    spot_fees = -(-checkers * fees // SAMPLE_ONE_IN)  # rounded up
    runs_ppm = checkers * PPM // SAMPLE_ONE_IN
    return check_all, CheckChoice(
        checks or "spot", promise, spot_fees, runs_ppm, STAGES + 1, obstacle
    )


def _list_within_tolerance(
    books: Books, capability: bytes, requester: bytes, terms: TaskTerms, fees: int
) -> tuple[CheckChoice, CheckChoice]:
    """`list_choices` for tasks with a tolerance. `fees` is the pay of one checker that runs all the
    tasks again.
    """
    sellers = list_eligible(books, capability, requester, terms.verification)
    checkers = min(WORKERS_DRAWN, max(0, len(select_able(books, sellers, capability, terms)) - 1))
    obstacle = "" if has_comparers(books, capability, requester, terms) else "too_few_to_compare"

    def describe(checks: str, inputs: str, one_in: int) -> CheckChoice:
        promise = (
            f"verifiers each run {inputs} again and compare within the tolerance; that finds wrong "
            "results but does not deter them, since nobody is fined"
        )
        total_fees = -(-checkers * fees // one_in)  # rounded up
        runs_ppm = checkers * PPM // one_in
        return CheckChoice(checks, promise, total_fees, runs_ppm, STAGES + 1, obstacle)

    check_all = describe("all_within_tolerance", "every input", 1)
    return check_all, describe(
        "spot_within_tolerance", f"one input in {SAMPLE_ONE_IN}", SAMPLE_ONE_IN
    )
