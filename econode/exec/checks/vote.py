"""Draws the verdict on a command's results. It asks for runs, and does no I/O itself.

Two witnesses run the command. If their results differ, each repeats it, which shows the parts that
vary from run to run. What is still unexplained goes to a third witness.

Invariants:
- A witness's own repeats never excuse a part of the result that is taken from it.
- A majority consists of two different owners.
- A part is said to vary only if repeats of this very command have differed in it.
- Looking like a date or a timing excuses a part only beside equal data. It takes all repeats and a
  third witness, unless that part has varied for another input of the sweep.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import combinations, permutations
from typing import Protocol

from econode.exec.checks.comparison import EXIT_CODE, ResultUnavailable, WitnessResult
from econode.exec.checks.part import (
    LENGTH,
    DifferingPart,
    Parts,
    PartsComparison,
    drop_covered,
    list_addresses,
    select_covered,
)
from econode.functions.results.differences import Address

_RUNS_MIN, _LONG_RUNS_FOR_BLAME, _RUNS_MAX = 2, 3, 5
"""The runs at each witness after a difference. A coin can fall alike a few times, so more runs
precede a blame, and any verdict on a short command."""
_SHORT_MS, _LONG_MS = 5_000, 60_000
_VARYING_RATIO_MAX = 3
"""A result in which so much more varies than is equal has not been checked."""
_SIGNALLED = 128

Variation = defaultdict[str, set[Address]]
"""For each witness's PeerId: the addresses at which its own runs have differed, for any input."""


class VoteFinding(StrEnum):
    """From the best to the worst. The values are shown to programs."""

    AGREE = "agree"
    AGREE_IN_PART = "agree-in-part"
    OUTVOTED = "outvoted"
    DIFFER = "differ"
    UNCHECKED = "unchecked"


class Witness(Protocol):
    """A machine that runs one command. `peer` is empty for the user's own."""

    peer: str
    name: str
    owner: str

    def run(self) -> WitnessResult:
        """Run the command once more. Raises Problem or OSError."""

    def cancel(self) -> None:
        """End the run that another thread waits for."""


@dataclass
class WitnessVerdict:
    """The first result of each witness, and what follows from them.

    The `winner`'s result is delivered. Without one, `obstacle` may say what was missing.
    `difference` is the first one that counts, between the two witnesses in `sides`. The `loser` is
    blamed unless it has an `excuse`. The `doubted` ones have differed, or withheld a file.
    The `varying` parts have differed between repeats. The `excused` ones are merely incidental.
    """

    finding: VoteFinding
    results: dict[Witness, WitnessResult]
    winner: Witness | None = None
    varying: list[DifferingPart] = field(default_factory=list)
    excused: list[DifferingPart] = field(default_factory=list)
    difference: DifferingPart | None = None
    sides: Sequence[Witness] = ()
    loser: Witness | None = None
    excuse: str = ""
    obstacle: str = ""
    doubted: list[Witness] = field(default_factory=list)


def _weigh(parts: Parts) -> int:
    return sum(part.weight for part in parts.values() if not part.is_incidental)


def _choose_example(parts: Parts) -> DifferingPart | None:
    return min(parts.values(), key=lambda part: part.looks_like_time, default=None)


class WitnessVote:
    """Decides on one command, or on one input of a sweep. `variation` may be shared among those.

    `run_all` runs the command once at each of some witnesses, and gives a result or the reason for
    a failure. `recruit` gives a witness beside the voting and the failed ones, or
    the reason why there is none.
    """

    def __init__(
        self,
        compare: Callable[[WitnessResult, WitnessResult], PartsComparison],
        run_all: Callable[[Sequence[Witness]], Sequence[WitnessResult | str]],
        recruit: Callable[[Sequence[Witness], Sequence[Witness]], Witness | str],
        variation: Variation,
    ) -> None:
        self._compare = compare
        self._run_all = run_all
        self._recruit = recruit
        self._variation = variation
        self._runs: dict[Witness, list[WitnessResult]] = {}
        self._varied = defaultdict[Witness, Parts](dict)
        """The parts in which each witness's runs of this command have differed."""
        self._failed: list[Witness] = []
        """Those that could not run the command, or could not repeat it."""
        self._obstacle = ""

    def decide(self, results: dict[Witness, WitnessResult | str]) -> WitnessVerdict:
        """Begin with the first runs of one or two witnesses. Raises Problem or OSError."""
        for witness, result in results.items():
            self._note(witness, result)
        withholding = []
        while True:
            try:
                verdict = self._gather_and_judge()
            except ResultUnavailable as error:
                witness = next(x for x, runs in self._runs.items() if error.result in runs)
                del self._runs[witness]
                withholding.append(witness)
                self._note(witness, str(error))
            else:
                verdict.doubted += withholding
                return verdict

    def _gather_and_judge(self) -> WitnessVerdict:
        if not (self._runs and self._add_witnesses(2)):
            return self._make_verdict(VoteFinding.UNCHECKED)
        first, second, *_ = self._runs
        if self._is_disputed():
            self._repeat(_RUNS_MIN)
        if self._is_disputed() and not self._varies_throughout(first, second):
            self._add_witnesses(3)
        for count in range(_RUNS_MIN, self._count_runs_wanted() + 1):
            if self._is_disputed() and not self._varies_throughout(first, second):
                self._repeat(count)
        verdict = self._judge()
        for count in range(_RUNS_MIN, self._count_runs_for_blame() + 1):
            if verdict.loser is not None and not verdict.excuse:
                self._repeat(count)
                verdict = self._judge()
        return verdict

    # --- gathering evidence -----------------------------------------------------------------------

    def _note(self, witness: Witness, result: WitnessResult | str) -> None:
        if isinstance(result, str):
            self._failed.append(witness)
            self._obstacle = result
            return
        runs = self._runs.setdefault(witness, [])
        runs.append(result)
        if len(runs) > 1:
            self._varied[witness] |= self._compare(runs[0], result).parts
            self._variation[witness.peer].update(list_addresses(self._varied[witness]))

    def _add_witnesses(self, count: int) -> bool:
        while len(self._runs) < count:
            witness = self._recruit([*self._runs], self._failed)
            if isinstance(witness, str):
                self._obstacle = self._obstacle or witness
                return False
            self._note(witness, self._run_all([witness])[0])
        return True

    def _repeat(self, count: int) -> None:
        due = [x for x, runs in self._runs.items() if len(runs) < count and x not in self._failed]
        for witness, result in zip(due, self._run_all(due), strict=True):
            self._note(witness, result)

    def _read_run_ms(self) -> int:
        """A seller states its own run time, so one alone must not spare itself the repeats."""
        return min(runs[0].outcome.run_ms for runs in self._runs.values())

    def _count_runs_wanted(self) -> int:
        return _RUNS_MAX if self._read_run_ms() < _SHORT_MS else _RUNS_MIN

    def _count_runs_for_blame(self) -> int:
        return _RUNS_MAX if self._read_run_ms() < _LONG_MS else _LONG_RUNS_FOR_BLAME

    # --- weighing it ------------------------------------------------------------------------------

    def _list_differences(self, witness: Witness, other: Witness) -> Parts:
        return self._compare(self._runs[witness][0], self._runs[other][0]).parts

    def _list_excusable(self, witness: Witness, other: Witness) -> Parts:
        """The incidental differences. Times are among them only if they are not the result."""
        found = self._compare(self._runs[witness][0], self._runs[other][0])
        parts = {address: part for address, part in found.parts.items() if part.is_incidental}
        weight = max(1, sum(part.weight for part in parts.values()))
        if weight <= _VARYING_RATIO_MAX * found.equal_weight:
            return parts
        return {address: part for address, part in parts.items() if not part.looks_like_time}

    def _list_unexplained(self, witness: Witness, other: Witness) -> Parts:
        """The differences that no other owner has seen vary."""
        parts = self._list_differences(witness, other)
        excusable = self._list_excusable(witness, other)
        for voter in self._runs:
            if voter.owner != witness.owner:
                parts = drop_covered(parts, list_addresses(self._varied[voter]))
                for address in select_covered(excusable, self._variation[voter.peer]):
                    parts.pop(address, None)
        return parts

    def _list_unexcused(self, witness: Witness, other: Witness) -> Parts:
        excusable = self._list_excusable(witness, other)
        unexplained = self._list_unexplained(witness, other)
        return {address: part for address, part in unexplained.items() if address not in excusable}

    def _list_disputed(self, witness: Witness, other: Witness) -> Parts:
        return self._list_unexplained(other, witness) | self._list_unexplained(witness, other)

    def _is_disputed(self) -> bool:
        first, second, *_ = self._runs
        return bool(self._list_disputed(first, second))

    def _confirms(self, witness: Witness, other: Witness) -> bool:
        return witness.owner != other.owner and not self._list_unexcused(witness, other)

    def _list_equal_by_chance(self, witness: Witness, other: Witness) -> Parts:
        """The parts that these two results share, although their repeats did not.

        Two witnesses must have had another value there, so that one alone cannot void a check.
        """
        differing = self._list_differences(witness, other)
        others = [x for x in self._runs if x is not witness]
        deviations = [self._varied[x] | self._list_differences(witness, x) for x in others]
        deviations.append(self._varied[witness])
        shared = drop_covered(
            self._varied[witness] | self._varied[other], list_addresses(differing)
        )
        counts = Counter(x for y in deviations for x in select_covered(shared, list_addresses(y)))
        return {address: part for address, part in shared.items() if counts[address] >= 2}

    def _varies_throughout(self, witness: Witness, other: Witness) -> bool:
        found = self._compare(self._runs[witness][0], self._runs[other][0])
        disputed = self._list_disputed(witness, other)
        varying = {
            address: part for address, part in found.parts.items() if address not in disputed
        }
        lucky = self._list_equal_by_chance(witness, other)
        varying |= lucky
        equal_weight = max(0, found.equal_weight - _weigh(lucky))
        if not (equal_weight or found.has_equal_text) and any(x.weight for x in varying.values()):
            return True  # a timing is then the only result
        return EXIT_CODE in varying or _weigh(varying) > _VARYING_RATIO_MAX * equal_weight

    def _list_lost_parts(self, loser: Witness, winner: Witness, third: Witness) -> Parts:
        """The stable parts in which two witnesses agree with each other, and not with `loser`."""
        from_third = list_addresses(self._list_unexplained(loser, third))
        between = list_addresses(self._list_differences(winner, third))
        from_both = select_covered(self._list_unexcused(loser, winner), from_third)
        return drop_covered(from_both, between)

    def _judge(self) -> WitnessVerdict:
        witnesses = list(self._runs)
        first, second = witnesses[:2]
        for winner, third, loser in permutations(witnesses, 3):
            if self._confirms(winner, third) and (
                lost := self._list_lost_parts(loser, winner, third)
            ):
                verdict = self._accept(winner, third)
                if verdict.winner is not None:
                    verdict.finding = VoteFinding.OUTVOTED
                    verdict.loser = loser
                    verdict.doubted = [loser]
                    verdict.difference = _choose_example(lost)
                    verdict.sides = loser, winner
                    verdict.excuse = self._find_excuse(loser, lost)
                return verdict
        pairs = combinations(witnesses, 2)
        confirmed = [(x, y) for x, y in pairs if self._confirms(x, y) and self._confirms(y, x)]
        if confirmed:
            return self._accept(*min(confirmed, key=lambda x: len(self._list_differences(*x))))
        if self._varies_throughout(first, second):
            return self._accept(first, second)
        verdict = self._make_verdict(VoteFinding.DIFFER)
        parts = self._list_unexcused(first, second) | self._list_unexcused(second, first)
        verdict.difference = _choose_example(parts or self._list_disputed(first, second))
        verdict.sides = first, second
        verdict.doubted = witnesses
        return verdict

    def _accept(self, winner: Witness, other: Witness) -> WitnessVerdict:
        # A part that the repeats saw vary is named even if these two results happen to share it.
        seen = self._varied[winner] | self._varied[other]
        differing = self._list_differences(winner, other)
        varied = set[Address]().union(*(list_addresses(self._varied[x]) for x in self._runs))
        varying = list((seen | select_covered(differing, varied)).values())
        steady = drop_covered(differing, varied).values()
        if self._varies_throughout(winner, other):
            self._obstacle = "the result varies throughout"
            verdict = self._make_verdict(VoteFinding.UNCHECKED)
        else:
            verdict = self._make_verdict(
                VoteFinding.AGREE_IN_PART if seen or differing else VoteFinding.AGREE
            )
            verdict.excused = list(steady)
            verdict.winner = winner
            verdict.sides = winner, other
        verdict.varying = varying
        return verdict

    def _make_verdict(self, finding: VoteFinding) -> WitnessVerdict:
        results = {witness: runs[0] for witness, runs in self._runs.items()}
        return WitnessVerdict(finding, results, obstacle=self._obstacle)

    def _find_excuse(self, loser: Witness, lost: Parts) -> str:
        """The reason not to blame the loser, such as another processor; empty if there is none."""
        outcomes = [runs[0].outcome for runs in self._runs.values()]
        stated = [x.conditions for x in outcomes if x.conditions and x.conditions.programs]
        codes = [run.outcome.exit_code or 0 for run in self._runs[loser]]
        # Its owner's load can make a command fail now and then.
        has_flaked = EXIT_CODE in lost and codes[0] and (codes[0] >= _SIGNALLED or 0 in codes)
        has_varied = not drop_covered(lost, self._variation[loser.peer])
        may_be_chance = self._read_run_ms() >= _LONG_MS and has_varied
        grave = {
            x: part for x, part in lost.items() if not (part.is_slight or part.looks_like_time)
        }
        varied = (x for voter in self._runs if voter is not loser for x in self._varied[voter])
        unsteady_texts = {address[:-1] for address in varied if address[-1] == LENGTH}
        listings = {x.listing for x in stated}
        excuses = {
            "not all machines could tell which programs they used": len(stated) < len(outcomes),
            "a run had the network, a GPU or a granted folder": any(x.has_grants for x in stated),
            "the numbers of cores differ": len({x.cores for x in stated}) > 1,
            "the processors differ": len({x.processor for x in stated}) > 1,
            "the versions of the programs differ": len({x.programs for x in stated}) > 1,
            "a run was disturbed": has_flaked or any(x.was_disturbed for x in stated),
            "the difference is slight": all(part.is_slight for part in lost.values()),
            "the difference looks like a timing or a date": not grave,
            "the text's length varies, so other lines may": not drop_covered(grave, unsteady_texts),
            "not all machines could tell in which order they list folders": b"" in listings,
            "the machines list folders in different orders": len(listings) > 1,
            "the part varied there, and too few runs rule out chance": may_be_chance,
            "the others could not repeat the command": any(
                witness is not loser and witness in self._failed for witness in self._runs
            ),
        }
        return next((excuse for excuse, holds in excuses.items() if holds), "")
