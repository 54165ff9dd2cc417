"""Opens the job of an `econode exec`, and sends its first requests to sellers.

This module imports quickly, so that the responses travel while the rest of the command loads.
"""

import os
import secrets
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from typing import TYPE_CHECKING, Any

from econode.exec import routes as job_routes
from econode.exec.describe.options import Options
from econode.exec.display import shorten
from econode.exec.folders.history import History, locate_history
from econode.exec.folders.sending.consent import Consent
from econode.exec.link import Link
from econode.exec.place.auction import Auction, Ranking, Ties
from econode.exec.place.probes import Probes
from econode.problem import Problem
from econode.schemas.commands import CommandBid
from econode.schemas.jobs import (
    NAME_CHARS_MAX,
    NOTES_MAX,
    REASON_CHARS_MAX,
    JobOrder,
    JobReport,
    JobShown,
)
from econode.text.json_text import make_printable, name_command
from econode.text.wording import flag

if TYPE_CHECKING:
    from econode.exec.folders.project import Project

_DECLINED = ("not-confirmed", "unsent-variable")


def get_token(job: JobShown) -> str:
    """The id of the token that began a job, as a project's history spells it."""
    return "" if job.token_id is None else str(job.token_id)


class OpenJob:
    """A job of `total` commands at the user's node. Methods raise Problem.

    All stages share its one open `Project` for each root.
    """

    def __init__(self, options: Options, link: Link, consent: Consent, total: int | None) -> None:
        self.options = options
        self.link = link
        self.display = link.display
        self._notes: tuple[str, ...] = ()
        self._total: int | None = None
        self._projects: dict[bytes, Project] = {}
        typed_argv = options.typed_argv or options.argv or [str(flag("--forget"))]
        name = name_command(typed_argv, NAME_CHARS_MAX)
        self.auction = Auction(options, link, name)
        self.probes = Probes(link, options.on)
        self._attempt = secrets.token_hex(16)
        order = JobOrder(self._attempt, name, "exec", total=total, budget=options.budget)
        job = link.call(job_routes.OPEN, order)
        link.turn_to(job.id)
        self.short_id = shorten(job.id)
        self.consent = consent.for_token(get_token(job))

    def close(self) -> None:
        for project in self._projects.values():
            project.close()

    def open_project(self, root: bytes) -> "Project":
        from econode.exec.folders.project import Project  # slow to import

        if root not in self._projects:
            folder = os.fsdecode(root)
            sent_names = self.options.owners_variables
            self._projects[root] = Project(folder, sent_names, self.consent.token)
        return self._projects[root]

    def rank_bids(self, ties: Ties) -> Ranking:
        """The bids for the job's first choice of sellers, which may take a question."""
        return self.auction.rank_or_ask(ties, is_owner=not self.consent.token)

    def probe_early(self) -> None:
        for root in self.consent.list_roots():
            if locate_history(root).exists():
                with closing(History(root, self.consent.token)) as history:
                    self.probes.repeat_last(history)

    @contextmanager
    def fail_on_error(self) -> Iterator[None]:
        try:
            yield
        except (KeyboardInterrupt, Problem, OSError) as error:
            is_declined = isinstance(error, Problem) and error.type in _DECLINED
            with suppress(Problem):  # the first error is the one to report
                if is_declined or isinstance(error, KeyboardInterrupt):
                    self.link.call(job_routes.CANCEL, prefix=self.link.job)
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
        return self.link.call(job_routes.REPORT, report)

    def report_abandoned(self, reason: str) -> None:
        """Tell the node why a bought command is given up. Without a reason, it counts as cancelled.

        So this must precede the cancellation, which makes the node record the job's end.
        """
        with suppress(Problem):  # the first error is the one to report
            if self.link.call(job_routes.SHOW, prefix=self.link.job).state == "running":
                self.report(reason, failed=1, closed=True)

    def note_total(self, total: int) -> None:
        """Give the number of commands of a job that was opened without it."""
        self._total = total
        self.report()

    def add_note(self, line: str) -> None:
        """Have `econode job show` list a line, from the next report on."""
        self._notes = (*self._notes[: NOTES_MAX - 1], make_printable(line)[:REASON_CHARS_MAX])

    def note_award(self, ranking: Ranking, winner: CommandBid) -> None:
        """Have `econode job show` list the bids."""
        lines = ranking.describe_bids(winner)[:NOTES_MAX]
        self._notes = tuple(make_printable(line)[:REASON_CHARS_MAX] for line in lines)
        self.report()
