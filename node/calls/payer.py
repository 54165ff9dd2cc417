"""Counts one run against its job's budget and its API token's limit, in millionths of a credit."""

from node.calls.spending import Spending
from node.grants.purse import Asker
from node.machine.clock import read_clock_ms
from node.problem import Problem
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import TrackedJob
from protocols.calls.allowance import Fund

_COMMAND_PARTS = 4


class RunPayer:
    """Reserves and pays the cost of one run.

    `asker` is the API token that pays, or None for the owner. `seller` is a PeerId.
    """

    def __init__(
        self,
        spending: Spending,
        jobs: Jobs,
        asker: Asker | None,
        job: TrackedJob | None,
        seller: str,
    ) -> None:
        self._spending = spending
        self._jobs = jobs
        self._seller = seller
        self.asker = asker
        self.job = job
        self.reserved_micro = 0

    def list_funds(self, slots: int = 1) -> list[Fund]:
        """The job's budget and the token's limit, where set. `slots` runs share them."""
        funds = []
        if self.job is not None and (free := self.job.compute_free_micro()) is not None:
            funds.append(Fund(free + self.job.reserved, self.job.reserved, slots))
        if (left := self._spending.find_remaining_micro(self.asker)) is not None:
            funds.append(Fund(left, self._spending.find_reserved_micro(self.asker), slots))
        return funds

    def list_command_funds(self, slots: int, is_detached: bool = False) -> list[Fund]:
        """Like `list_funds`, but with only a part of what the token's other runs have left free.

        Each command is a job of its own and may last for days, so two would else hold all of it.
        """
        funds = self.list_funds(slots)
        if self._spending.find_remaining_micro(self.asker) is not None:
            limit = funds.pop()
            available = limit.left - limit.held + self.reserved_micro
            parts = slots if is_detached else max(slots, _COMMAND_PARTS)
            if self.asker is not None and self.asker.grant.is_kept:
                # All agents share this token. Fixed parts would leave nothing after eight commands.
                parts = max(parts, 2 * limit.left // max(1, available))
            funds.append(Fund(available, self.reserved_micro, parts))
        return funds

    def may_get_more(self, spenders: list[RunPayer]) -> bool:
        """Whether tasks, or the runs of `spenders`, may yet release credits of the same funds."""
        if self.job is not None and (self.job.open or self.job.turn.locked()):
            return True
        has_limit = self._spending.find_remaining_micro(self.asker) is not None
        return any(
            other.job is self.job or (has_limit and other.asker == self.asker) for other in spenders
        )

    def find_stop_reason(self) -> Problem | None:
        """Return an error if the run's job was cancelled or its token has become invalid."""
        if self.job is not None and self.job.record.is_cancelled:
            return Problem("job-cancelled", "the job was cancelled", status=409)
        try:
            if self.asker is not None:
                self.asker.book.check(self.asker.grant, read_clock_ms())
        except Problem as problem:
            return problem
        return None

    def hold(self, wanted: int) -> int:
        """Reserve up to `wanted` more, and return the amount that was reserved."""
        amount = max(0, min([wanted, *(fund.left - fund.held for fund in self.list_funds())]))
        try:
            self._spending.reserve(self.asker, amount)
        except Problem:  # the token has ended, and `find_stop_reason` reports that
            return 0
        self.reserved_micro += amount
        if self.job is not None:
            self.job.reserved += amount
        return amount

    def pay(self, price: int, run_ms: int) -> None:
        self._settle(min(price, self.reserved_micro), price)
        if self.job is not None:
            self._jobs.note_direct(self.job, self._seller, 0, run_ms, price)

    def release(self) -> None:
        self._settle(self.reserved_micro, 0)

    def _settle(self, released: int, price: int) -> None:
        self._spending.settle(self.asker, released, price)
        self.reserved_micro -= released
        if self.job is not None:
            self.job.reserved -= released
