"""Chooses the lease (the time allowed for a run) and the heartbeats of a task whose buyer named
only a deadline.

From version 5 of the rules on such a task has an open lease, which lasts until the deadline. Older
rules give it `work_phase_ms`, however far the deadline is, so there the buyer's node names a lease
itself.
"""

import msgspec

from crdt.facts import TaskTerms
from protocols.genesis import Parameters
from protocols.ledger.named_rules import get_rules
from protocols.ledger.task_terms import compute_default_lease_ms

DURATION_MS = 7 * 24 * 3_600_000
"""The default time from opening to deadline. It is long, since a queue of long runs takes days."""
FORMER_DURATION_MS = 3_600_000
"""The default before version 5 of the rules. It is shorter, because under those rules a checker
that has crashed blocks a task for the whole lease.
"""


def choose_duration_ms(rules_version: int) -> int:
    """The time until the deadline of a task whose buyer named none."""
    if get_rules(rules_version).open_leases:
        return DURATION_MS
    return FORMER_DURATION_MS


def choose_terms(
    parameters: Parameters, rules_version: int, terms: TaskTerms, duration_ms: int
) -> TaskTerms:
    """`terms` with the lease and the heartbeats that let a run use the time until the deadline.

    Do not use it for sandboxed capabilities whose lease also sets their instruction budget (fuel):
    that budget bounds their runs.
    """
    lease_ms = compute_default_lease_ms(parameters, terms, duration_ms)
    if (
        get_rules(rules_version).open_leases
        or terms.lease_ms
        or lease_ms <= parameters.work_phase_ms
    ):
        return terms
    heartbeat_ms = terms.heartbeat_ms or max(parameters.work_phase_ms, parameters.heartbeat_ms_min)
    return msgspec.structs.replace(terms, lease_ms=lease_ms, heartbeat_ms=heartbeat_ms)
