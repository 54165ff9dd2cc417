"""Opens a job, and hands it to its leader: a single command, a checked one, or a sweep.

This module imports quickly, so that bids and probes travel while the rest of the command loads.
"""

from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import TYPE_CHECKING

from econode.exec.describe.completion import complete_options
from econode.exec.describe.options import Options
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.job import JobStatus
from econode.exec.link import NodeLink
from econode.exec.place.auction import BidCollector
from econode.exec.place.probes import Probes
from econode.schemas.jobs import NAME_CHARS_MAX
from econode.text.json_text import name_command
from econode.text.wording import flag

if TYPE_CHECKING:
    from econode.exec.preparation import JobPreparer
    from econode.exec.sweeps.attended import SweepHome


def execute(
    options: Options, link: NodeLink, consent: FolderConsent, own: "SweepHome | None" = None
) -> int:
    """Returns the exit code. Raises Problem or OSError.

    Without the `own` machine, inputs and checks run only at partners.
    """
    options = complete_options(options, consent, link.display)
    if options.each is not None:
        return _execute_sweep(options, link, consent, own)
    auction, status, consent = _open_job(options, link, consent, 1)
    if options.forgets:
        with status.fail_on_error():
            return _forget(options, link, consent, status, auction)
    probes = Probes(link, options.on)
    if options.is_checked:
        from econode.exec.checks.checked_command import run_checked

        make_own_witness = own.make_witness if own else None
        with _open_preparer(options, link, consent, status, auction, probes) as preparer:
            return run_checked(options, link, consent, status, preparer, make_own_witness)
    with status.fail_on_error():
        probes.repeat_last(consent)
        from econode.exec.single_command import SingleCommand
    with _open_preparer(options, link, consent, status, auction, probes) as preparer:
        return SingleCommand(options, link, consent, status, preparer).run()


def _open_job(
    options: Options,
    link: NodeLink,
    consent: FolderConsent,
    total: int | None,
    sweep_key: str | None = None,
) -> tuple[BidCollector, JobStatus, FolderConsent]:
    """Ask for bids, and open the job meanwhile. The new consent is that of the job's token."""
    typed_argv = options.typed_argv or options.argv or [str(flag("--forget"))]
    name = name_command(typed_argv, NAME_CHARS_MAX)
    auction = BidCollector(options, link, name)
    status = JobStatus(link, name, total, options.budget, sweep_key)
    return auction, status, consent.for_token(status.token)


def _forget(
    options: Options,
    link: NodeLink,
    consent: FolderConsent,
    status: JobStatus,
    auction: BidCollector,
) -> int:
    from econode.exec.describe.variables import forget_answers
    from econode.exec.earlier_jobs.erasure import forget_project

    known = consent.list_sellers()
    try:
        return forget_project(options, link, consent.list_roots(), status, auction)
    finally:
        forget_answers(consent.project, known - consent.list_sellers())


def _execute_sweep(
    options: Options, link: NodeLink, consent: FolderConsent, own: "SweepHome | None"
) -> int:
    from econode.exec.inputs.confinement import read_checked
    from econode.exec.sweeps import attended, detached
    from econode.exec.sweeps.resume_log import identify_sweep
    from econode.exec.sweeps.sweep import Sweep

    # The jobs that it follows may still write the file or the matches of a pattern.
    is_later = bool(options.after) and isinstance(options.each, str) and options.each != "-"
    given = None if is_later else read_checked(options, consent, link.display)
    total = None if given is None else len(given)
    key = identify_sweep(options, given)
    auction, status, consent = _open_job(options, link, consent, total, key)
    probes = Probes(link, options.on)
    with _open_preparer(options, link, consent, status, auction, probes) as preparer:
        with status.fail_on_error():
            image = preparer.placer.image
            entry_point = image.read_entry_point() if image else ()
            sweep = Sweep(options, link, consent, status, preparer.open_project, given, entry_point)
        with closing(sweep):
            if options.is_detached:
                with status.fail_on_error():
                    return detached.detach_sweep(sweep, preparer)
            exit_code = attended.attend_sweep(sweep, preparer, own)
    link.display.note_state(exit_code)
    return exit_code


@contextmanager
def _open_preparer(
    options: Options,
    link: NodeLink,
    consent: FolderConsent,
    status: JobStatus,
    auction: BidCollector,
    probes: Probes,
) -> Iterator["JobPreparer"]:
    with ExitStack() as cleanup:
        with status.fail_on_error():
            from econode.exec.preparation import JobPreparer

            preparer = JobPreparer(options, link, consent, auction, probes, cleanup)
        yield preparer
