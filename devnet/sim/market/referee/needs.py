"""Tracks from the log which sellers meet a simulated task's requirements, and may hold its file.

A task's needs are the memory, cores, GPUs and labels that it requires. In names, `requester` is the
buyer.
"""

from collections.abc import Iterable

from crdt.facts import Offered, TaskOpened

_MILLION = 1_000_000


class NeedsFold:
    """The referee's record of sellers' machines and served buyers, and of tasks' needs and
    files."""

    def __init__(self) -> None:
        self.offers: dict[bytes, Offered] = {}
        self.tasks: dict[bytes, TaskOpened] = {}
        self._awarded: dict[tuple[bytes, object], set[bytes]] = {}
        """The sellers that have won tasks, by the tasks' buyer and files."""

    def admits(self, key: bytes, task: bytes) -> bool:
        """Whether the seller serves the task's buyer, is not avoided, and meets its needs."""
        offer = self.offers[key]
        opened = self.tasks[task]
        served = [each.buyer for each in offer.buyers or () if each.capability == opened.capability]
        if (served and opened.requester not in served) or key in (opened.terms.avoid or ()):
            return False
        needs = opened.terms.needs
        has = offer.resources
        if not needs or not has:
            return not needs
        spare = (has.memory_bytes - needs.memory_bytes, has.cores - needs.cores)
        return min(*spare, has.gpus - needs.gpus) >= 0 and set(needs.labels) <= set(has.labels)

    def has_left(self, key: bytes, task: bytes, runs: Iterable[bytes]) -> bool:
        """Whether the seller's machine has enough hardware left for `task` while it runs the tasks
        `runs`.
        """
        needs = self.tasks[task].terms.needs
        if not needs or not (has := self.offers[key].resources):
            return not needs
        held = [each.amounts for run in runs if (each := self.tasks[run].terms.needs)]
        kinds = zip(has.amounts, needs.amounts, *held, strict=True)
        return all(not need or need + sum(used) <= whole for whole, need, *used in kinds)

    def note_award(self, task: bytes, winner: bytes) -> None:
        opened = self.tasks[task]
        if opened.terms.files:
            self._awarded.setdefault((opened.requester, opened.terms.files), set()).add(winner)

    def list_scores(self, task: bytes, bidder: bytes, score: int) -> list[int]:
        """List the scores that the rules may give the bidder in this auction, given its plain
        `score`.

        The rules favour sellers that probably hold the task's files: their scores map to the upper
        half of the range, and others' to the lower half. Only an earlier winner of this buyer's
        tasks with these files may be favoured, and only if it has not failed one since. Failures
        are not tracked here, so all possible values are returned.
        """
        opened = self.tasks[task]
        winners = self._awarded.get((opened.requester, opened.terms.files), ())
        upper = [(score + _MILLION) // 2] if bidder in winners else []
        return [score, score // 2, *upper] if winners else [score]
