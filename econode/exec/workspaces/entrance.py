"""Enters a running job: for a step, or for `econode job shell`."""

import os
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing
from functools import partial

from econode.exec.deliver.earlier_command import find_project, find_running
from econode.exec.describe.option import Interface
from econode.exec.display import OWN_FAILURE_EXIT_CODE, shorten
from econode.exec.folders.baseline import is_mcp_job, is_workspace
from econode.exec.folders.workspace_files import WorkspaceFiles
from econode.exec.formats.steps import INPUT_BYTES_MAX
from econode.exec.formats.streams import Open
from econode.exec.link import NodeLink
from econode.exec.routes import SHOW
from econode.exec.run.remote_command import (
    RemoteCommand,
)
from econode.exec.run.remote_stream import RemoteStream, make_stream_number
from econode.exec.workspaces.step import StepOptions, WorkspaceStep, run_attended
from econode.exec.workspaces.step_variables import choose_for_step, find_terms
from econode.problem import Problem
from econode.schemas.jobs import JobShown


def open_workspace_files(
    link: NodeLink, job: JobShown, cleanup: ExitStack
) -> WorkspaceFiles | None:
    """None unless the job is a workspace that this user has begun in a project."""
    if (project := find_project(link, job)) is None:
        return None
    cleanup.callback(project.close)
    short_id = shorten(job.id)
    return WorkspaceFiles(project, short_id) if is_workspace(project.history, short_id) else None


def run_inside(
    link: NodeLink, prefix: str, argv: Sequence[str], variables: Mapping[str, str] | None
) -> int:
    """Run a step on this process's own streams, and return its exit code."""
    job = link.call(SHOW, prefix=prefix)
    if link.display.interface is Interface.MCP:
        _require_mcp_job(link, job)
    command = find_running(link, job)
    terms = find_terms(link, job) if variables is None else None
    chosen = choose_for_step(terms, command.seller.peer, argv, variables, link.display)
    return _run_step(link, job, command, argv, chosen)


def _require_mcp_job(link: NodeLink, job: JobShown) -> None:
    """Another job may have secrets in its variables, or files that an agent may not send."""
    if project := find_project(link, job):
        with closing(project):
            if is_mcp_job(project.history, shorten(job.id)):
                return
    detail = f"job {shorten(job.id)} was not started through MCP"
    raise Problem("not-own-work", detail, remedy="start a workspace of your own")


def _run_step(
    link: NodeLink,
    job: JobShown,
    command: RemoteCommand,
    argv: Sequence[str],
    variables: Mapping[str, str],
) -> int:
    has_input = not os.path.samestat(os.fstat(0), os.stat(os.devnull))
    read_input = partial(os.read, 0, INPUT_BYTES_MAX) if has_input else None
    options = StepOptions(argv, variables, read_input, is_merged=os.path.sameopenfile(1, 2))
    with ExitStack() as cleanup:
        step = WorkspaceStep(command, open_workspace_files(link, job, cleanup), link.display)
        return run_attended(step, options, link.display, job.id)


def open_shell(link: NodeLink, prefix: str, argv: Sequence[str]) -> int:
    from econode.exec.run.terminal import TerminalSession, read_size

    job = link.call(SHOW, prefix=prefix)
    command = find_running(link, job)
    if argv and read_size() is None:
        return _run_step(link, job, command, argv, {})
    words = tuple(map(os.fsencode, argv))
    request = Open(command.run, make_stream_number(), argv=words, size=read_size())
    try:
        exit_code = TerminalSession(RemoteStream(command.seller, request), link.display).run()
    finally:
        link.display.reset_terminal()
    return OWN_FAILURE_EXIT_CODE if exit_code is None else exit_code
