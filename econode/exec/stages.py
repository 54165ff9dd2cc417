"""Starts a command. It imports late what the first requests do not need."""

import os
from contextlib import closing
from dataclasses import replace
from typing import TYPE_CHECKING

from econode.exec.describe.options import Options, read_memory
from econode.exec.describe.proposals import propose_named
from econode.exec.display import Display
from econode.exec.job import OpenJob
from econode.exec.link import Link
from econode.folders.consent import Consent

if TYPE_CHECKING:
    from econode.exec.checks.recruiter import MakeOwnWitness
    from econode.exec.launch import Launch


def complete_options(options: Options, consent: Consent, display: Display) -> Options:
    """Apply a launcher such as `uv run`, and the project's settings. Raises Problem.

    It also proposes to send what the command names.
    """
    if not options.image:
        options = _resolve_launcher(options, display)
    elif not options.argv:
        from econode.exec.pack.image import ImagePacker

        with closing(ImagePacker(options, display)) as images:
            options = images.add_own_command()
    propose_named(consent, options.argv)
    return _apply_settings(options, consent)


def _resolve_launcher(options: Options, display: Display) -> Options:
    if "run" not in options.argv[1:3]:  # spares most commands the imports
        return options
    from econode.environments.launchers import resolve
    from econode.exec.describe.docker_line import refuse_docker_run

    refuse_docker_run(options.argv)
    if options.argv[1] != "run":
        return options
    if (resolved := resolve(options.argv, display.print_status)) is None:
        return options
    os.environ.update(resolved.variables)  # for the capture, and for the runs of --each here
    return replace(options, argv=resolved.argv, typed_argv=options.argv)


def _apply_settings(options: Options, consent: Consent) -> Options:
    settings = consent.settings
    memory_bytes = read_memory(settings.memory, f"memory in {consent.settings_file}")
    cores = options.cores or settings.cores
    return replace(options, cores=cores, memory_bytes=options.memory_bytes or memory_bytes)


def run_command(
    options: Options, link: Link, consent: Consent, own_witness: "MakeOwnWitness | None" = None
) -> int:
    """Returns the exit code. Raises Problem or OSError.

    Only the node's package can give an `own_witness`, with which this machine checks a command.
    """
    job = OpenJob(options, link, consent, 1)
    if options.is_checked:
        with open_launch(job) as launch:
            from econode.exec.checks.checked_command import run_checked

            return run_checked(launch, own_witness)
    with job.fail_on_error():
        job.probe_early()
        from econode.exec.run.single_command import run_single
    with open_launch(job) as launch:
        return run_single(launch)


def open_launch(job: OpenJob) -> "closing[Launch]":
    with job.fail_on_error():
        from econode.exec.launch import Launch

        return closing(Launch(job))
