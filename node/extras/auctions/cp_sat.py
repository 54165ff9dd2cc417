"""Uses the CP-SAT solver of OR-Tools to propose the winning bids of a combinatorial auction.

It runs only in a worker process. OR-Tools is installed by the extra `market`. CP-SAT computes in 64
bits, and which of several best sets it finds differs by machine, so its proposals are not trusted:
the caller checks that one is feasible, and compares it with others. The search is limited by a
count of steps, not by a clock.
"""

import importlib.util
from collections.abc import Sequence

from protocols.auction.combinatorial.bids import WinnerProblem, list_bits

DETERMINISTIC_TIME_MAX = 4.0
"""The limit on a search, in CP-SAT's deterministic unit of work. One unit takes about a second on
an idle machine.
"""
SUM_BITS_MAX = 62


def is_installed() -> bool:
    return importlib.util.find_spec("ortools") is not None


def propose(
    problem: WinnerProblem,
    values: Sequence[int],
    hint: Sequence[int],
    work: float = DETERMINISTIC_TIME_MAX,
) -> tuple[int, ...]:
    """Search for the most valuable set of bids that can win together, starting from `hint`.

    Returns their indexes in `problem.entries` in ascending order, or `hint` if no feasible set is
    found. Raises ImportError if OR-Tools is not installed.
    """
    from ortools.sat.python import cp_model

    excess = max(0, sum(values).bit_length() - SUM_BITS_MAX)
    model = cp_model.CpModel()
    entries = [model.new_bool_var(str(j)) for j in range(len(values))]
    for mask in (*problem.holders, *problem.groups):
        members = list_bits(mask)
        if len(members) > 1:
            model.add_at_most_one(entries[j] for j in members)
    chosen = set(hint)
    for j, entry in enumerate(entries):
        model.add_hint(entry, j in chosen)
    weighed = zip(values, entries, strict=True)
    model.maximize(sum((value >> excess) * entry for value, entry in weighed))
    solver = cp_model.CpSolver()
    solver.parameters.num_workers = 1
    solver.parameters.random_seed = 0
    solver.parameters.max_deterministic_time = work
    status = solver.solve(model)
    if status not in (cp_model.OPTIMAL, cp_model.FEASIBLE):
        return tuple(sorted(hint))
    found = tuple(j for j, entry in enumerate(entries) if solver.value(entry))
    return found if problem.is_feasible(found) else tuple(sorted(hint))
