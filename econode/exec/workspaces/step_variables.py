"""Decides on the variables that a step names, as `describe.variables` does for a whole command."""

import os
from collections.abc import Mapping, Sequence
from contextlib import closing

from msgspec.structs import replace

from econode.exec.deliver.earlier_command import find_project
from econode.exec.describe.option import Interface
from econode.exec.describe.variables import CommandVariables, SearchTerms, load_terms
from econode.exec.display import Display, shorten
from econode.exec.link import NodeLink
from econode.schemas.jobs import JobShown


def find_terms(link: NodeLink, job: JobShown) -> SearchTerms | None:
    """None unless this user has begun the job in a project. Raises Problem."""
    if (project := find_project(link, job)) is None:
        return None
    with closing(project):
        root = os.fsencode(project.folder)
        terms = load_terms(project.history, shorten(job.id))
        return terms or SearchTerms(root, root, (root,), is_owner=not project.history.token)


def choose_for_step(
    terms: SearchTerms | None,
    seller: str,
    argv: Sequence[str],
    given: Mapping[str, str] | None,
    display: Display,
) -> Mapping[str, str]:
    """The step's own variables. Those that are `given` are the answer. Raises Problem."""
    if given is not None or terms is None:
        return given or {}
    if display.interface is Interface.MCP:
        terms = replace(terms, is_owner=False)
    variables = CommandVariables(terms, argv)
    if unanswered := variables.list_open([seller]):
        raise variables.make_refusal(unanswered, display.interface)
    chosen = variables.choose([seller])
    for line in variables.list_notices():
        display.print_status(line)
    return chosen
