"""Computes a task's time limits, escrow, fees and bond from its terms, and validates those terms.

A lease is the time that a seller may take for a task. An open lease lasts until the deadline.
"""

import msgspec

from crdt.facts import TaskTerms, Verification
from identity.schema import U63_MAX
from protocols.genesis import PPM, Parameters
from protocols.ledger.amounts import compute_share
from protocols.ledger.checking import WAYS, read_checking
from protocols.ledger.refused import OperationRefused
from protocols.ledger.task_model import Task
from protocols.tasks.votes.answers import find_fault

DURATION_MS_MAX = 30 * 24 * 3_600_000
"""Longest life of a task, and longest time for its buyer to answer."""
DRAWS_PER_ROUND = 2
"""A round draws at most this many panels of judges: the first, and a second of equal size."""
BID_DEPOSITS_PER_BOND = 100
"""From version 5 of the rules on, a bid locks a deposit of `bond_min` divided by this."""
DEFAULT_TERMS = TaskTerms()


def drop_seller_filters(terms: TaskTerms) -> TaskTerms:
    """The terms without `needs` and `avoid`, by which a buyer rules out sellers."""
    return msgspec.structs.replace(terms, needs=msgspec.UNSET, avoid=msgspec.UNSET)


def compute_lease_ms(rules: Parameters, terms: TaskTerms) -> int:
    """The time for a seller's run, or a checker's, without the grace period. For an open lease this
    is the minimum.
    """
    return (terms.lease_ms or rules.work_phase_ms) + compute_key_ms(rules, terms)


def compute_default_lease_ms(rules: Parameters, terms: TaskTerms, duration_ms: int) -> int:
    """The default lease that a buyer's node sets before version 5: half of the task's duration. The
    other half is for the queue, and for a retry by another seller.
    """
    overhead_ms = 2 * rules.bid_phase_ms + compute_key_ms(rules, terms) + terms.grace_ms
    return min((duration_ms - overhead_ms) // 2, rules.lease_ms_max)


def compute_key_ms(rules: Parameters, terms: TaskTerms) -> int:
    """How long a buyer has to give a seller or checker the key to an encrypted input."""
    return rules.delivery_phase_ms if terms.sealed else 0


def compute_key_fees(rules: Parameters, members: int, terms: TaskTerms) -> int:
    """The fees for giving an encrypted input's key to the seller and checkers of all rounds."""
    if not terms.sealed:
        return 0
    checkers = read_checking(terms).count_readers(members, terms)
    return rules.operation_fee * rules.rounds_max * (1 + checkers)


def compute_check_ms(rules: Parameters, task: Task) -> int:
    """How long a checker or a judge has."""
    return task.checking.get_check_ms(rules, task.terms) + compute_key_ms(rules, task.terms)


def compute_beat_ms(rules: Parameters, task: Task) -> int:
    """The longest time between two heartbeats; 0 where the task needs none."""
    if task.terms.heartbeat_ms:
        return task.terms.heartbeat_ms
    return rules.work_phase_ms if task.rules.heartbeats else 0


def extend_lease_ms(task: Task, lease_ms: int, time_ms: int) -> int:
    """How long a lease that begins at `time_ms` lasts: an open one until the deadline."""
    if not task.has_open_lease:
        return lease_ms
    return max(lease_ms, task.deadline_ms - task.terms.grace_ms - time_ms)


def compute_check_fee(rules: Parameters, terms: TaskTerms, budget: int) -> int:
    """The fee of each checker or judge."""
    if terms.check_fee is msgspec.UNSET:
        return compute_share(budget, rules.verifier_fee_ppm)
    return terms.check_fee


def get_price_max(terms: TaskTerms, budget: int) -> int:
    """The most that the seller is paid, without its bonus."""
    return max(budget, terms.meter.price_max) if terms.meter else budget


def compute_fee_max(rules: Parameters, terms: TaskTerms, budget: int) -> int:
    """The most that each checker or judge is paid."""
    fee = compute_check_fee(rules, terms, budget)
    return max(fee, terms.meter.fee_max) if terms.meter else fee


def compute_executor_escrow(rules: Parameters, terms: TaskTerms, budget: int) -> int:
    """The part of the escrow that is kept for the seller's price and bonus."""
    price_max = get_price_max(terms, budget)
    return price_max + compute_bonus(rules, terms, price_max)


def compute_time_price(second_price: int, run_us: int, items: int) -> int:
    """The price of `items` runs of `run_us` each, in credits. Only the sum is rounded up."""
    units_per_credit = 10**12  # millionths of a credit, times microseconds in a second
    return -(-second_price * run_us * items // units_per_credit)


def compute_bid_deposit(rules: Parameters, task: Task) -> int:
    """The credits that a sealed bid locks."""
    if task.rules.deposits_by_price:
        return rules.bond_min // BID_DEPOSITS_PER_BOND
    return compute_share(task.budget, rules.deposit_ppm)


def compute_accept_ms(rules: Parameters, terms: TaskTerms) -> int:
    """How long the buyer has to accept or dispute a result."""
    return terms.accept_ms or rules.accept_phase_ms


def compute_bonus(rules: Parameters, terms: TaskTerms, price: int) -> int:
    """The bonus of an excellent result for this price."""
    ppm = rules.bonus_ppm if terms.bonus_ppm is None else terms.bonus_ppm
    return compute_share(price, ppm)


def compute_draws_max(
    rules: Parameters, members: int, verification: Verification, terms: TaskTerms
) -> int:
    """The checkers or judges whose fees are in escrow."""
    return read_checking(terms, verification).count_fees(rules, members, terms)


def compute_escrow(
    rules: Parameters,
    members: int,
    budget: int,
    terms: TaskTerms = DEFAULT_TERMS,
    verification: Verification | None = None,
) -> int:
    """The credits that a task puts into escrow: budget, bonus, and the fees of checkers or judges.
    Without `verification`, the most that the terms allow. A voted task costs only its budget.
    """
    if WAYS[terms.verification].is_voted:
        return budget
    checking = read_checking(terms, verification)
    fee = checking.compute_held_fee(terms, compute_fee_max(rules, terms, budget))
    draws = checking.count_fees(rules, members, terms)
    if verification is None and terms.or_judged:
        draws = max(draws, compute_draws_max(rules, members, "judged", terms))
    return compute_executor_escrow(rules, terms, budget) + fee * draws


def count_draws(rules: Parameters, members: int, task: Task) -> int:
    """The number of checkers or judges that a new task's escrow pays; if they are unpaid, the most
    that may be drawn.
    """
    fee = compute_check_fee(rules, task.terms, task.budget)
    return task.checking.count_draws(task.checking.count_fees(rules, members, task.terms), fee)


def compute_bond_min(rules: Parameters, terms: TaskTerms, budget: int) -> int:
    """The least bond that a seller needs to work on a task with these terms."""
    at_risk = read_checking(terms).compute_bond(rules, terms, budget)
    return min(max(rules.bond_min, at_risk), U63_MAX)


def check_terms(rules: Parameters, terms: TaskTerms, duration_ms: int, budget: int) -> None:
    """Raises OperationRefused for terms that contradict each other or the network's bounds."""
    _check_votes(terms, budget)
    if terms.meter and (terms.votes or not terms.run_us):
        raise OperationRefused("meter_without_time")
    lease_ms = compute_lease_ms(rules, terms)
    if duration_ms > DURATION_MS_MAX:
        raise OperationRefused("duration_too_long")
    if terms.lease_ms > rules.lease_ms_max:
        raise OperationRefused("lease_too_long")
    if terms.grace_ms > rules.lease_ms_max:
        raise OperationRefused("grace_too_long")
    if duration_ms < 2 * rules.bid_phase_ms + lease_ms + terms.grace_ms:
        raise OperationRefused("duration_too_short")
    if terms.heartbeat_ms and terms.heartbeat_ms < rules.heartbeat_ms_min:
        raise OperationRefused("heartbeat_too_short")
    if terms.heartbeat_ms > lease_ms:
        raise OperationRefused("heartbeat_too_long")
    if terms.accept_ms > DURATION_MS_MAX:
        raise OperationRefused("answer_too_late")
    if not WAYS[terms.verification].reruns and (terms.or_judged or terms.audit_ppm < PPM):
        raise OperationRefused("terms_only_for_exact")
    read_checking(terms).check_terms(terms)


def _check_votes(terms: TaskTerms, budget: int) -> None:
    if (WAYS[terms.verification].is_voted) != bool(terms.votes):
        raise OperationRefused("terms_only_for_votes")
    if not terms.votes:
        return
    if terms.sealed:
        raise OperationRefused("votes_on_sealed")
    fault = find_fault(terms.votes)
    if fault is not None:
        raise OperationRefused(fault)
    if budget < terms.votes.seats_max:
        raise OperationRefused("budget_too_small")
