"""Performs one action on a job, and completes its summary whether it succeeds or fails."""

import signal
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress

from econode.client.caller import ApiCaller
from econode.exec import routes
from econode.exec.display import OWN_FAILURE_EXIT_CODE, Display
from econode.exec.link import NodeLink
from econode.problem import Problem


@contextmanager
def open_link(open_caller: Callable[[], ApiCaller], display: Display) -> Iterator[NodeLink]:
    """Connect to the node. At the end, put the link's job and its cost into the summary."""
    with closing(NodeLink(open_caller, display)) as link:
        try:
            yield link
        finally:
            if link.job:
                note_job(link, display)


def perform(action: Callable[[Display], int], display: Display) -> int:
    """Return the action's exit code. A failure goes to the display, and is not raised."""
    try:
        return action(display)
    except BrokenPipeError:
        return 128 + signal.SIGPIPE
    except (Problem, OSError) as error:
        display.report_problem(
            error if isinstance(error, Problem) else Problem("system", str(error))
        )
        if exit_code := display.summary.exit_code:
            display.print_status(f"the command itself has failed, with exit code {exit_code}")
        return exit_code or OWN_FAILURE_EXIT_CODE
    finally:
        with suppress(OSError):  # the terminal may be gone
            display.reset_terminal()


def note_job(link: NodeLink, display: Display) -> None:
    job = None
    try:
        job = link.call(routes.SHOW, prefix=link.job)
    except Problem as problem:
        display.summary.notes.append(f"the cost is unknown: {problem.detail}")
    display.note_job(link.job, job)
