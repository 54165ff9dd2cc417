"""Completes the description of a command from its folder: its launcher, image and settings.

Each `exec` loads this before its first request, so it imports little.
"""

import os
from contextlib import closing
from dataclasses import replace

from econode.exec.describe.forms import read_memory
from econode.exec.describe.options import Options
from econode.exec.describe.proposals import propose_named
from econode.exec.display import Display
from econode.exec.folders.scope import ExtraKind
from econode.exec.folders.sending.consent import FolderConsent
from econode.problem import Problem


def read_consent(options: Options) -> FolderConsent:
    """The consents for a command in the current folder. Raises Problem."""
    paths = [] if options.root is None else [(ExtraKind.ROOT, options.root)]
    paths += [(ExtraKind.INCLUDE, text) for text in options.includes]
    paths += [(ExtraKind.OUTPUTS, text) for text in options.outputs]
    return FolderConsent(os.getcwdb(), paths)


def complete_options(options: Options, consent: FolderConsent, display: Display) -> Options:
    """Apply a launcher such as `uv run`, and the project's settings. Raises Problem.

    It also proposes to send what the command names.
    """
    if not options.image:
        options = _resolve_launcher(options, display)
    elif not options.argv:
        from econode.exec.describe.image_source import JobImage

        with closing(JobImage(options, display)) as images:
            options = images.add_own_command()
    propose_named(consent, options.argv)
    return _apply_settings(options, consent)


def _resolve_launcher(options: Options, display: Display) -> Options:
    if "run" not in options.argv[1:3]:  # spares most commands the imports
        return options
    from econode.exec.describe.docker_line import refuse_docker_run
    from econode.exec.environments.launchers import resolve

    refuse_docker_run(options.argv)
    if options.argv[1] != "run":
        return options
    if (resolved := resolve(options.argv, display.print_status)) is None:
        return options
    os.environ.update(resolved.variables)  # for the capture, and for the runs of --each here
    return replace(options, argv=resolved.argv, typed_argv=options.argv)


def _apply_settings(options: Options, consent: FolderConsent) -> Options:
    settings = consent.settings
    try:
        memory_bytes = 0 if settings.memory is None else read_memory(settings.memory)
    except ValueError as error:
        where = f"memory in {consent.settings_file}"
        raise Problem("invalid-request", str(error), where=where) from None
    cores = options.cores or settings.cores
    return replace(options, cores=cores, memory_bytes=options.memory_bytes or memory_bytes)
