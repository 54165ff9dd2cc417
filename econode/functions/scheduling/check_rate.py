"""Decides how often a buyer checks a seller's results, from that seller's record of checks.

A check runs a call again and compares the results. A new seller has every result checked, and the
share falls as it passes checks. A seller is outvoted if other runs agree on a different result.

The record belongs to the seller's key, which is its identity. So a dishonest seller that changes
its key starts with frequent checks again.
"""

CHECK_INTERVAL_MAX = 32
"""The lowest rate of checks: a proven seller has one result in this many checked."""
_STEP_CHECKS = 10
"""The rate of checks halves each time that a seller has passed this many further checks."""
_SUSPECT_STEP_CHECKS = 50


def compute_check_interval(passed: int, is_suspect: bool) -> int:
    """Return n such that one in n of a seller's results is checked, from 1 to `CHECK_INTERVAL_MAX`.

    `passed` counts the seller's results that passed a check since its last failed one. A seller is
    a suspect if it was outvoted, or was invited into the network by an account that was. A suspect
    must pass more checks before its rate halves.
    """
    halvings = max(passed, 0) // (_SUSPECT_STEP_CHECKS if is_suspect else _STEP_CHECKS)
    return min(1 << min(halvings, CHECK_INTERVAL_MAX.bit_length()), CHECK_INTERVAL_MAX)
