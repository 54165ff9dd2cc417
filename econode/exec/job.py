"""Opens the job of an `econode exec` at the user's node, and reports its status there."""

import secrets
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from econode.exec import routes
from econode.exec.link import NodeLink, get_token
from econode.problem import Problem
from econode.schemas.jobs import NOTES_MAX, REASON_CHARS_MAX, JobOrder, JobReport, JobShown
from econode.text.json_text import make_printable

_DECLINED = ("not-confirmed", "unsent-variable")


class JobStatus:
    """Opens a job of `total` commands, and turns the link to it. Methods raise Problem."""

    def __init__(
        self,
        link: NodeLink,
        name: str,
        total: int | None,
        budget: int | None,
        sweep_key: str | None = None,
    ) -> None:
        self._link = link
        self._notes: tuple[str, ...] = ()
        self._total: int | None = None
        self._attempt = secrets.token_hex(16)
        order = JobOrder(self._attempt, name, "exec", total=total, budget=budget)
        job = link.call(routes.OPEN, order, sweep=sweep_key)
        link.turn_to(job.id)
        self.token = get_token(job)

    @contextmanager
    def fail_on_error(self) -> Iterator[None]:
        try:
            yield
        except (KeyboardInterrupt, Problem, OSError) as error:
            is_declined = isinstance(error, Problem) and error.type in _DECLINED
            with suppress(Problem):  # the first error is the one to report
                if is_declined or isinstance(error, KeyboardInterrupt):
                    self._link.call(routes.CANCEL, prefix=self._link.job)
                else:
                    self.report(str(error), failed=1, closed=True)
            raise

    def report(self, reason: str = "", **counts: Any) -> JobShown:
        report = JobReport(
            self._attempt,
            total=self._total,
            reason=make_printable(reason)[:REASON_CHARS_MAX],
            notes=self._notes,
            **counts,
        )
        return self._link.call(routes.REPORT, report)

    def report_abandoned(self, reason: str) -> None:
        """Tell the node why a bought command is given up. Without a reason, it counts as cancelled.

        So this must precede the cancellation, which makes the node record the job's end.
        """
        with suppress(Problem):  # the first error is the one to report
            if self._link.call(routes.SHOW, prefix=self._link.job).state == "running":
                self.report(reason, failed=1, closed=True)

    def note_total(self, total: int) -> None:
        """Give the number of commands of a job that was opened without it."""
        self._total = total
        self.report()

    def add_note(self, line: str) -> None:
        """Have `econode job show` list a line, from the next report on."""
        self._notes = (*self._notes[: NOTES_MAX - 1], make_printable(line)[:REASON_CHARS_MAX])

    def replace_notes(self, lines: Sequence[str]) -> None:
        """Have `econode job show` list these lines at once."""
        self._notes = tuple(make_printable(line)[:REASON_CHARS_MAX] for line in lines[:NOTES_MAX])
        self.report()
