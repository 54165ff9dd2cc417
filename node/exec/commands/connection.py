"""Connects the commands to `econode.exec`, which does their work."""

import json
import os
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import asdict
from functools import partial
from pathlib import Path

import typer

from econode.client.caller import ApiCaller
from econode.client.plain_transport import PlainTransport
from econode.exec import session, stages
from econode.exec.describe.completion import read_consent
from econode.exec.describe.options import Options
from econode.exec.display import Display
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.formats.messages import STDERR, STDOUT
from econode.exec.link import NodeLink
from econode.problem import Problem
from econode.text.wording import Message
from node.client.http import HttpClient
from node.commands.common import make_printable
from node.commands.copying import add_typed_options
from node.exec.commands.typed_options import explain_mistake
from node.home.folder import find_home


def _print_line(text: str) -> None:
    typer.echo(make_printable(add_typed_options(text)), err=True)


class _QuickClient(HttpClient):
    """A client for a few small requests. It cannot upload files."""

    _transport_class = PlainTransport


def _open_caller(home: Path | None) -> ApiCaller:
    return _QuickClient.connect(find_home(home)).caller


def open_link(
    home: Path | None, display: Display | None = None
) -> AbstractContextManager[NodeLink]:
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


def read_typed_consent(options: Options) -> FolderConsent:
    """Raises Problem, or BadParameter for a mistake in a typed path."""
    try:
        return read_consent(options)
    except Problem as problem:
        if isinstance(problem.texts.where, Message):  # an option, and no file of settings
            raise explain_mistake(problem) from None
        raise


def execute(options: Options, home: Path | None, display: Display) -> int:
    consent = read_typed_consent(options)
    own = None
    if options.each is not None or options.is_checked:
        from node.exec.commands.this_machine import ThisMachine

        own = ThisMachine()
    with open_link(home, display) as link:
        return stages.execute(options, link, consent, own)
