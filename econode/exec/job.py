"""Opens the job of an `econode exec`, and sends its first requests to sellers.

This module imports quickly, so that the responses travel while the rest of the command loads.
"""

import secrets
import shlex
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any

from econode.exec import routes as job_routes
from econode.exec.describe.options import Options
from econode.exec.link import Link
from econode.exec.place.auction import Auction
from econode.exec.place.probes import Probes
from econode.folders.consent import Consent
from econode.folders.history import History, locate_history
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
from econode.text.json_text import make_printable


def get_token(job: JobShown) -> str:
    """The id of the token that began a job, as a project's history spells it."""
    return "" if job.token_id is None else str(job.token_id)


class OpenJob:
    """A job of `total` commands at the user's node. Methods raise Problem."""

    def __init__(self, options: Options, link: Link, consent: Consent, total: int) -> None:
        self.options = options
        self.link = link
        self.consent = consent
        self._notes: tuple[str, ...] = ()
        typed_argv = options.typed_argv or options.argv or ["--forget"]
        name = make_printable(shlex.join(typed_argv))[:NAME_CHARS_MAX]
        self.auction = Auction(options, link, name, consent.list_sellers())
        self.probes = Probes(link, options.on)
        self._attempt = secrets.token_hex(16)
        order = JobOrder(self._attempt, name, "exec", total=total, budget=options.budget)
        job = link.call(job_routes.OPEN, order)
        link.job = job.id
        if token := get_token(job):
            consent.token = token
            self.auction.known_sellers = consent.list_sellers()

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
            is_declined = isinstance(error, Problem) and error.type == "not-confirmed"
            with suppress(Problem):  # the first error is the one to report
                if is_declined or isinstance(error, KeyboardInterrupt):
                    self.link.call(job_routes.CANCEL, prefix=self.link.job)
                else:
                    self.report(str(error), failed=1, closed=True)
            raise

    def report(self, reason: str = "", **counts: Any) -> JobShown:
        report = JobReport(
            self._attempt,
            reason=make_printable(reason)[:REASON_CHARS_MAX],
            notes=self._notes,
            **counts,
        )
        return self.link.call(job_routes.REPORT, report)

    def add_note(self, line: str) -> None:
        """Have `econode job show` list a line, from the next report on."""
        self._notes = (*self._notes[: NOTES_MAX - 1], make_printable(line)[:REASON_CHARS_MAX])

    def note_award(self, winner: CommandBid) -> None:
        """Have `econode job show` list the bids."""
        lines = self.auction.describe_bids(winner)[:NOTES_MAX]
        self._notes = tuple(make_printable(line)[:REASON_CHARS_MAX] for line in lines)
        self.report()
