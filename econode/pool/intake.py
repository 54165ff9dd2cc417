"""Routes the outcomes of tasks and of direct packs (batches of calls) to their next step.

An outcome is a seller's result for one call of an Executor (a `Delivery`), or an error. Results go
to the `Sampler`, which may run a sample of the calls again on the buyer's machine to check them.
Results that differ between sellers go to `disputes.py`, and failed calls run on this machine if
they can.
"""

from collections.abc import Iterable

from econode.errors import Error, NotReproducible
from econode.pool.calls import Call, Delivery
from econode.pool.remote.downloads import Downloads
from econode.pool.results.disputes import Disputes, Rivals
from econode.pool.results.endings import Endings
from econode.pool.sampling import Sampler

ACCEPTED = "accepted"
"""The value of `checks` for a result that no other seller has checked."""


class Intake:
    """Routes outcomes; any thread may call it. `is_checked` is False for
    `Executor(checks="none")`."""

    def __init__(
        self,
        endings: Endings,
        disputes: Disputes,
        downloads: Downloads,
        sampler: Sampler,
        is_checked: bool,
    ) -> None:
        self.endings, self.disputes, self._downloads = endings, disputes, downloads
        self._sampler, self._is_checked, self._queue = sampler, is_checked, endings.placement.queue

    @property
    def shunned(self) -> list[str]:
        """The sellers that gave a wrong result, or withheld their files."""
        return [*self.disputes.wrong, *self._downloads.withholding]

    def take(
        self,
        outcomes: Iterable[tuple[Call, Delivery | Error]],
        seconds: float,
        rivals: Rivals | None = None,
    ) -> None:
        """Route the outcomes of one task or pack. `seconds` is the time that each call took."""
        doubted, accepted, checked = [], [], []
        for call, each in outcomes:
            if isinstance(each, NotReproducible):
                if not self._is_checked and call.program.runs_here:
                    why = "returns files that differ between runs"
                    self.endings.placement.pin(call.program, why)
                    self._queue.put(call)
                    continue
                if self._is_checked:
                    each.remedy = 'for work that cannot repeat, use Executor(checks="none")'
                doubted.append((call, each))
            elif isinstance(each, Error):
                self.endings.rescue(call, each)
            elif not self.disputes.admit(each.executor, each.checks):
                self._queue.put(call)
            elif each.checks == ACCEPTED:
                accepted.append((call, each))
            else:
                checked.append((call, each))
        if checked:
            self._sampler.take_checked(checked)
        if accepted:
            self._sampler.take(accepted, seconds)
        if doubted:
            self.disputes.settle(doubted, rivals or {})
