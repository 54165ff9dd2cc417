"""Finds the best allocation of a combinatorial auction, by branch and bound over the LP relaxation.

An entry is one bid for one bundle. A node branches on the entry whose share is nearest to one half.
Its bound is exact (see `simplex.py`). Entries whose reduced cost rules them out of any better
allocation are dropped for the whole subtree, and violated cliques become rows (cuts). The work is
counted, never timed: every machine stops at the same point with the same result.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from math import isqrt

from protocols.auction.combinatorial import cliques, greedy
from protocols.auction.combinatorial.bids import WinnerProblem
from protocols.auction.combinatorial.enumeration import Enumeration, TooMany
from protocols.auction.combinatorial.simplex import Tableau, WorkBudget, WorkExhausted

ROOT_CUT_ROUNDS = 1
NODE_CUT_ROUNDS = 1
CUTS_A_ROUND = 8
SIFTED_MIN = 8
"""Each sifting round adds up to this many columns, plus one for every two rows."""
ROOT_ENUMERATED_MAX = (5_000, 100_000)
"""The most branches that enumeration may visit at the root: before cuts are added, and after."""
ENUMERATED_MAX = 5_000


@dataclass(slots=True)
class Subproblem:
    """A subproblem. The entries `taken` are fixed as winners, and are worth `base` together. The
    entries in the bit mask `leave` are excluded, but not yet dropped from `tableau`.
    """

    tableau: Tableau
    taken: tuple[int, ...]
    base: int
    leave: int
    bound: int


@dataclass(frozen=True, slots=True)
class BestWinners:
    """The best winners found, ascending, and their `value`. No allocation exceeds `bound`."""

    winners: tuple[int, ...]
    value: int
    bound: int

    @property
    def proven(self) -> bool:
        return self.bound <= self.value


class WinnerSearch:
    """The search over one problem; `solve` may be called for several subsets of its entries.

    The low bits of the values break ties; see `canonical.py`.
    """

    def __init__(self, problem: WinnerProblem, values: Sequence[int], work: WorkBudget) -> None:
        self.problem = problem
        self.values = values
        self.work = work
        self.order = greedy.order_by_density(problem, values)
        self._sizes = [entry.lots.bit_count() for entry in problem.entries]
        self.nodes = 0
        self.root: Tableau | None = None
        """The relaxation of the whole problem, once it is solved."""
        self.is_cut = False
        """Whether cuts have been added to `root`."""

    def set_work(self, work: WorkBudget) -> None:
        """Replace the work budget."""
        self.work = work
        if self.root is not None:
            self.root.work = work

    def open_root(self) -> None:
        """Solve the relaxation of the whole problem. Raises WorkExhausted.

        It starts with a few entries as columns, and adds others only when their reduced cost is
        negative (sifting). Most entries never qualify, and fewer columns make pivots cheaper.
        """
        rows = cliques.list_rows(self.problem, self.order)
        root = Tableau(self.work)
        root.start(rows)
        absent = dict.fromkeys(self.order)
        batch = self.order[: 3 * len(rows)]
        while batch:
            root.add_entries(self.values, batch)
            for j in batch:
                del absent[j]
            root.solve_primal()
            costs = root.price(self.values, absent)
            self.work.spend(len(absent) * len(rows) // 4)
            ranked = sorted(
                (cost // max(1, isqrt(self._sizes[j])), j)
                for cost, j in zip(costs, absent, strict=True)
                if cost < 0
            )
            batch = [j for _, j in ranked[: SIFTED_MIN + len(rows) // 2]]
        root.add_entries(self.values, list(absent))
        self.root = root

    def solve(self, allowed: int, start: Sequence[int], grain: int) -> BestWinners:
        """Find the best allocation among the entries in the bit mask `allowed`.

        `start` is a known allocation to improve on. Values that differ only in their low `grain`
        bits count as equally good.
        """
        everything = (1 << len(self.values)) - 1
        from_start = greedy.fill(self.problem, (*start, *self.order), allowed)
        from_scratch = greedy.fill(self.problem, self.order, allowed)
        best = _Incumbent(self.values, grain)
        best.offer(from_start)
        best.offer(from_scratch)
        if self.root is None:
            try:
                self.open_root()
            except WorkExhausted:
                return best.finish(sum(self.values[j] for j in _list_entries(allowed, self.values)))
            assert self.root is not None
        excluded = everything & ~allowed
        stack = [Subproblem(self.root, (), 0, excluded, self.root.get_bound())]
        try:
            self._seed_greedily(allowed, best)
            for cap in ROOT_ENUMERATED_MAX:
                stack = [Subproblem(self.root.copy(), (), 0, excluded, self.root.get_bound())]
                if self._tighten_node(stack[0], best, cap):
                    return best.finish(best.value)
                if not self.is_cut:
                    self._add_cuts(self.root, ROOT_CUT_ROUNDS)
                    self.is_cut = True
            while stack:
                self._prune_or_branch(stack, best)
        except WorkExhausted:
            return best.finish(max(node.bound for node in stack) if stack else best.value)
        return best.finish(best.value)

    def _seed_greedily(self, allowed: int, best: _Incumbent) -> None:
        """Seed `best` with greedy allocations. Each entry in turn is taken first, and the rest is
        filled by value density, and again by share in the relaxation. Raises WorkExhausted.
        """
        assert self.root is not None
        shares = sorted(self.root.list_solution(), key=lambda part: (-part[1], part[0]))
        by_share = (*(j for j, _ in shares), *self.order)
        for order in (self.order, by_share):
            for j in self.order:
                if allowed >> j & 1:
                    best.offer(greedy.fill(self.problem, (j, *order), allowed))
                    self.work.spend(len(self.order))

    def tighten(self, rounds: int) -> None:
        """Add up to `rounds` rounds of cuts to the root's relaxation, for a tighter bound. Raises
        WorkExhausted.
        """
        if self.root is None:
            self.open_root()
        assert self.root is not None
        self._add_cuts(self.root, rounds)
        self.is_cut = True

    def _prune_or_branch(self, stack: list[Subproblem], best: _Incumbent) -> None:
        """Prune the last node, or replace it by its two children."""
        node = stack[-1]
        if node.bound < best.wanted or self._tighten_node(node, best, ENUMERATED_MAX):
            stack.pop()
            return
        tableau = node.tableau
        solution = tableau.list_solution()
        scale = tableau.scale
        fractional = [(j, share) for j, share in solution if share != scale]
        candidates = fractional or self._list_clashing(solution)
        if not candidates:
            return  # dropping entries made it integral; the next step sees that
        scores = {j: min(share, scale - share) * self.values[j] for j, share in candidates}
        entry = max(scores, key=lambda j: scores[j])
        with_entry = tableau.copy()
        stack.pop()
        stack.append(Subproblem(tableau, node.taken, node.base, 1 << entry, node.bound))
        stack.append(
            Subproblem(
                with_entry,
                (*node.taken, entry),
                node.base + self.values[entry],
                self.problem.conflicts[entry] | 1 << entry,
                node.bound,
            )
        )

    def _tighten_node(self, node: Subproblem, best: _Incumbent, enumerated_max: int) -> bool:
        """Tighten a node's bound, and drop the entries that cannot improve on `best`. Returns True
        if the node is finished and needs no branching.
        """
        self.nodes += 1
        tableau = node.tableau
        tableau.drop(node.leave)
        node.leave = 0
        rounds = NODE_CUT_ROUNDS
        while True:
            node.bound = min(node.bound, node.base + tableau.get_bound())
            if node.bound < best.wanted:
                return True
            solution = tableau.list_solution()
            is_integral = all(share == tableau.scale for _, share in solution)
            if is_integral and not self._list_clashing(solution):
                best.offer([*node.taken, *(j for j, _ in solution)])
                return True
            self._round_solution(node, solution, best)
            if node.bound < best.wanted:
                return True
            tableau.drop(tableau.list_costly(best.wanted - node.base))
            if self._enumerate(node, best, enumerated_max):
                return True
            if not self.is_cut or not rounds or not self._add_cuts(tableau, 1):
                return False
            rounds -= 1

    def _list_clashing(self, solution: Sequence[tuple[int, int]]) -> list[tuple[int, int]]:
        """The entries of `solution` that conflict with another of its entries. This can happen
        because the relaxation starts without rows that limit each bidder to one bundle.
        """
        support = sum(1 << j for j, _ in solution)
        return [(j, share) for j, share in solution if self.problem.conflicts[j] & support]

    def _round_solution(
        self, node: Subproblem, solution: Sequence[tuple[int, int]], best: _Incumbent
    ) -> None:
        """Round the relaxation to an allocation, largest shares first, and offer that to `best`."""
        allowed = 0
        for column in node.tableau.columns:
            if column >= 0:
                allowed |= 1 << column
        shares = sorted(solution, key=lambda part: (-part[1], part[0]))
        order = (*(j for j, _ in shares), *self.order)
        best.offer([*node.taken, *greedy.fill(self.problem, order, allowed)])

    def _enumerate(self, node: Subproblem, best: _Incumbent, branches_max: int) -> bool:
        """Try all allocations of a node that could beat `best`. Returns False if it gave up after
        `branches_max` branches.
        """
        tableau = node.tableau
        listing = Enumeration(
            self.problem.conflicts,
            tableau.list_prices(),
            tableau.list_margins(),
            tableau.costs[-1] + node.base * tableau.scale,
            tableau.scale,
        )
        listing.left = branches_max
        try:
            listing.walk(best, node.taken)
        except TooMany:
            return False
        finally:
            self.work.spend(listing.cells)
        return True

    def _add_cuts(self, tableau: Tableau, rounds: int) -> bool:
        """Add rows for the cliques (sets of mutually exclusive entries) whose shares sum to more
        than 1. Returns False if there were none.
        """
        added = False
        for _ in range(rounds):
            solution = tableau.list_solution()
            violated = cliques.find_violated(self.problem, solution, tableau.scale, self.order)
            if not violated:
                break
            for clique in violated[:CUTS_A_ROUND]:
                tableau.add_row(clique)
            tableau.solve_dual()
            added = True
        return added


class _Incumbent:
    """The best allocation so far, and `wanted`, the least value that would be better."""

    __slots__ = ("grain", "value", "values", "wanted", "winners")

    def __init__(self, values: Sequence[int], grain: int) -> None:
        self.values = values
        self.grain = grain
        self.winners: tuple[int, ...] = ()
        self.value = -1
        self.wanted = 0

    def offer(self, winners: Sequence[int]) -> None:
        value = sum(self.values[j] for j in winners)
        if value > self.value:
            self.winners = tuple(sorted(winners))
            self.value = value
            self.wanted = ((value >> self.grain) + 1) << self.grain

    def finish(self, bound: int) -> BestWinners:
        return BestWinners(self.winners, self.value, max(bound, self.value))


def _list_entries(mask: int, values: Sequence[int]) -> list[int]:
    return [j for j in range(len(values)) if mask >> j & 1]
