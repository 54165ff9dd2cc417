"""Connects the commands to `econode.exec`, which does their work."""

import json
import os
from collections.abc import Callable
from contextlib import AbstractContextManager, closing
from dataclasses import asdict
from functools import partial
from pathlib import Path

import typer

from econode.client.caller import Caller
from econode.client.plain_transport import PlainTransport
from econode.exec import session, stages
from econode.exec.describe.options import Options
from econode.exec.display import Display
from econode.exec.job import OpenJob
from econode.exec.link import Link
from econode.folders.consent import Consent
from econode.formats.commands.messages import STDERR, STDOUT
from node.client.http import HttpClient
from node.commands.common import make_printable
from node.commands.copying import add_typed_options
from node.features.pooling.exec.commands.typed_options import read_consent
from node.home.folder import find_home


def _print_line(text: str) -> None:
    typer.echo(make_printable(add_typed_options(text)), err=True)


class _QuickClient(HttpClient):
    """A client for a few small requests. It cannot upload files."""

    _transport_class = PlainTransport


def _open_caller(home: Path | None) -> Caller:
    return _QuickClient.connect(find_home(home)).caller


def open_link(home: Path | None, display: Display | None = None) -> AbstractContextManager[Link]:
    return session.open_link(partial(_open_caller, home), display or Display(_print_line))


def perform(action: Callable[[Display], int], as_json: bool) -> int:
    """Return the exit code. With `as_json`, standard output gets only the job's summary."""
    if not as_json:
        return session.perform(action, Display(_print_line))
    with open(os.dup(STDOUT), "w") as output:
        os.dup2(STDERR, STDOUT)
        try:
            display = Display(_print_line)
            exit_code = session.perform(action, display)
        finally:
            os.dup2(output.fileno(), STDOUT)
        output.write(json.dumps(asdict(display.summary), indent=2) + "\n")
    return exit_code


def execute(options: Options, home: Path | None, display: Display) -> int:
    consent = read_consent(options)
    with open_link(home, display) as link:
        return _run(stages.complete_options(options, consent, display), link, consent)


def _run(options: Options, link: Link, consent: Consent) -> int:
    if options.forgets:
        from econode.exec.deliver.erasure import forget_project

        job = OpenJob(options, link, consent, 1)
        with stages.open_launch(job) as launch, launch.fail_job_on_error():
            return forget_project(launch)
    if options.each is None and options.is_checked:
        from node.features.pooling.exec.commands.own_witness import OwnWitness

        return stages.run_command(options, link, consent, OwnWitness)
    if options.each is None:
        return stages.run_command(options, link, consent)
    from econode.exec.sweeps import attended, detached, inputs
    from econode.exec.sweeps.sweep import Sweep

    given = inputs.read_inputs(options.each, options.argv, options.has_columns)
    for hint in inputs.list_hints(options.argv, given, options.has_columns):
        link.display.print_status(hint)
    with stages.open_launch(OpenJob(options, link, consent, len(given))) as launch:
        with launch.fail_job_on_error():
            sweep = Sweep(launch, given)
        with closing(sweep):
            if options.is_detached:
                with launch.fail_job_on_error():
                    return detached.Detacher(sweep).run()
            exit_code = link.display.summary.exit_code = attended.EachRunner(sweep).run()
            return exit_code
