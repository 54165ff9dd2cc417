"""Leads a command through its stages. It imports late what the first requests do not need."""

from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import TYPE_CHECKING

from econode.exec.describe.completion import complete_options
from econode.exec.describe.options import Options
from econode.exec.job import OpenJob
from econode.exec.link import Link
from econode.folders.consent import Consent

if TYPE_CHECKING:
    from econode.exec.own_machine import OwnMachine
    from econode.exec.pack.packer import Packer
    from econode.exec.place.placer import Placer


def execute(options: Options, link: Link, consent: Consent, own: "OwnMachine | None" = None) -> int:
    """Returns the exit code. Raises Problem or OSError.

    Without the `own` machine, inputs and checks run only at partners.
    """
    options = complete_options(options, consent, link.display)
    if options.each is not None:
        return _execute_sweep(options, link, consent, own)
    with closing(OpenJob(options, link, consent, 1)) as job:
        if options.forgets:
            with job.fail_on_error():
                return _forget(job)
        if options.is_checked:
            from econode.exec.checks.checked_command import run_checked

            with _open_stages(job) as (placer, packer):
                return run_checked(job, placer, packer, own)
        with job.fail_on_error():
            job.probe_early()
            from econode.exec.single_command import run_single
        with _open_stages(job) as (placer, packer):
            return run_single(job, placer, packer)


def _forget(job: OpenJob) -> int:
    from econode.exec.describe.variables import forget_answers
    from econode.exec.earlier_jobs.erasure import forget_project

    known = job.consent.list_sellers()
    try:
        return forget_project(job)
    finally:
        forget_answers(job.consent.project, known - job.consent.list_sellers())


def _execute_sweep(options: Options, link: Link, consent: Consent, own: "OwnMachine | None") -> int:
    from econode.exec.inputs.confinement import read_checked
    from econode.exec.sweeps import attended, detached
    from econode.exec.sweeps.sweep import Sweep

    # The jobs that it follows may still write the file or the matches of a pattern.
    is_later = bool(options.after) and isinstance(options.each, str) and options.each != "-"
    given = None if is_later else read_checked(options, consent, link.display)
    total = None if given is None else len(given)
    with closing(OpenJob(options, link, consent, total)) as job, _open_stages(job) as stages:
        with job.fail_on_error():
            image = stages[0].image
            sweep = Sweep(job, given, image.read_entry_point() if image else ())
        with closing(sweep):
            if options.is_detached:
                with job.fail_on_error():
                    return detached.detach_sweep(sweep, *stages)
            exit_code = attended.attend_sweep(sweep, *stages, own)
    link.display.note_state(exit_code)
    return exit_code


@contextmanager
def _open_stages(job: OpenJob) -> Iterator[tuple["Placer", "Packer"]]:
    with ExitStack() as opened:
        with job.fail_on_error():
            from econode.exec.pack.packer import Packer
            from econode.exec.place.placer import Placer

            placer = opened.enter_context(closing(Placer(job)))
            packer = opened.enter_context(closing(Packer(job, placer)))
        yield placer, packer
