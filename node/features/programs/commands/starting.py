"""The entry point of `econode exec`. It imports late what the first requests do not need."""

import os
import signal
from contextlib import closing, suppress
from dataclasses import replace
from typing import TYPE_CHECKING

import typer

from node.commands.common import hint
from node.features.programs.commands.display import Display
from node.features.programs.commands.link import Link
from node.features.programs.commands.open_job import OpenJob
from node.features.programs.commands.options import Options, parse_memory
from node.folders.consent import Consent
from node.problem import Problem

if TYPE_CHECKING:
    from node.features.programs.commands.launch import Launch


def read_consent(options: Options) -> Consent:
    """Raises Problem, or BadParameter for a mistake in a typed path."""
    try:
        return Consent(os.getcwdb(), options.paths)
    except Problem as problem:
        if problem.where.startswith("--"):
            detail = "; ".join(filter(None, (problem.detail, problem.remedy)))
            raise typer.BadParameter(detail, param_hint=problem.where) from None
        raise


def execute(options: Options) -> int:
    display = Display()
    try:
        consent = read_consent(options)
        with closing(Link(options.home, display)) as link:
            options = _resolve_launcher(options, display)
            return _run(_apply_settings(options, consent), link, consent)
    except BrokenPipeError:
        return 128 + signal.SIGPIPE
    except (Problem, OSError) as error:
        from node.features.programs.commands.reporting import OWN_FAILURE_EXIT_CODE

        display.reset_terminal()
        problem = error if isinstance(error, Problem) else Problem("system", str(error))
        for line in problem.render().splitlines():
            hint(line, False)
        return OWN_FAILURE_EXIT_CODE
    finally:
        with suppress(OSError):  # the terminal may be gone
            display.reset_terminal()


def _resolve_launcher(options: Options, display: Display) -> Options:
    if "run" not in options.argv[1:2]:  # spares most commands the import
        return options
    from node.environments.launchers import resolve

    if (resolved := resolve(options.argv, display.print_status)) is None:
        return options
    os.environ.update(resolved.variables)  # for the capture, and for the runs of --each here
    return replace(options, argv=resolved.argv, typed_argv=options.argv)


def _apply_settings(options: Options, consent: Consent) -> Options:
    settings = consent.settings
    memory_bytes = parse_memory(settings.memory, f"memory in {consent.settings_file}")
    cores = options.cores or settings.cores
    return replace(options, cores=cores, memory_bytes=options.memory_bytes or memory_bytes)


def _run(options: Options, link: Link, consent: Consent) -> int:
    if options.forgets:
        from node.features.programs.commands.forgetting import forget_project

        with _launch(OpenJob(options, link, consent, 1)) as launch, launch.fail_job_on_error():
            return forget_project(launch)
    if options.each is None:
        return _run_single(OpenJob(options, link, consent, 1))
    from node.features.programs.commands import detaching, each, inputs, sweep

    texts = inputs.read_inputs(options.each, options.argv)
    with _launch(OpenJob(options, link, consent, len(texts))) as launch:
        with launch.fail_job_on_error():
            job = sweep.Sweep(launch, texts)
        with closing(job):
            if not options.is_detached:
                return each.EachRunner(job).run()
            with launch.fail_job_on_error():
                return detaching.Detacher(job).run()


def _run_single(job: OpenJob) -> int:
    with job.fail_on_error():
        job.probe_early()
        from node.features.programs.commands.single import run_single
    with _launch(job) as launch:
        return run_single(launch)


def _launch(job: OpenJob) -> "closing[Launch]":
    with job.fail_on_error():
        from node.features.programs.commands.launch import Launch

        return closing(Launch(job))
