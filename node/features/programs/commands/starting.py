"""The entry points of `econode exec` and of its `--dry-run`."""

import os
import signal
from contextlib import closing, suppress
from dataclasses import replace

import typer

from node.commands.common import hint, make_printable
from node.features.programs.commands.asking import describe_size
from node.features.programs.commands.display import Display
from node.features.programs.commands.launch import Launch
from node.features.programs.commands.link import Link
from node.features.programs.commands.options import Options, parse_memory
from node.features.programs.commands.paths import PathNames
from node.features.programs.commands.reporting import OWN_FAILURE_EXIT_CODE
from node.features.programs.commands.single import run_single
from node.folders.consent import Consent
from node.folders.project import Project
from node.folders.scanning import scan_project
from node.problem import Problem
from protocols.programs.manifest import Kind


def _read_consent(options: Options) -> Consent:
    """Raises Problem, or BadParameter for a mistake in a typed path."""
    try:
        return Consent(os.getcwdb(), options.paths)
    except Problem as problem:
        if problem.where.startswith("--"):
            detail = "; ".join(filter(None, (problem.detail, problem.remedy)))
            raise typer.BadParameter(detail, param_hint=problem.where) from None
        raise


def print_dry_run(options: Options) -> int:
    """List the most that any seller gets without a further question."""
    consent = _read_consent(options)
    scopes = [consent.find_scope([seller]) for seller in consent.list_sellers()]
    scope = consent.make_scope(extra for known in scopes for extra in known.extras)
    with closing(Project(os.fsdecode(scope.root), options.variables)) as project:
        scan = scan_project(project, scope)
    show = PathNames(scope.root, scope.working_folder).show
    entries = scan.entries | scan.included
    lines = [f"goes   {show(x)}" for x in sorted(entries) if entries[x].kind is not Kind.FOLDER]
    lines += [f"stays  {show(path)}: {scan.left[path].value}" for path in sorted(scan.left)]
    lines += [
        f"asks   {show(path)}: it needs your yes, or --{kind}"
        for kind, path in sorted(consent.proposed - scope.extras)
    ]
    typer.echo("\n".join(map(make_printable, [*lines, f"{describe_size(scan)} would go"])))
    return 0


def execute(options: Options) -> int:
    display = Display()
    try:
        consent = _read_consent(options)
        with closing(Link(options.home, display)) as link:
            options = _resolve_launcher(options, display)
            return _run(_apply_settings(options, consent), link, consent)
    except BrokenPipeError:
        return 128 + signal.SIGPIPE
    except (Problem, OSError) as error:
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

        with closing(Launch(options, link, consent, 1)) as launch, launch.fail_job_on_error():
            return forget_project(launch)
    if options.each is None:
        with closing(Launch(options, link, consent, 1)) as launch:
            return run_single(launch)
    from node.features.programs.commands import detaching, each, inputs, sweep

    texts = inputs.read_inputs(options.each, options.argv)
    with closing(Launch(options, link, consent, len(texts))) as launch:
        with launch.fail_job_on_error():
            job = sweep.Sweep(launch, texts)
        with closing(job):
            if not options.is_detached:
                return each.EachRunner(job).run()
            with launch.fail_job_on_error():
                return detaching.Detacher(job).run()
