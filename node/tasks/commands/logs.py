"""`econode task logs` shows the standard error output and the progress of a running or finished
task, as reported by the node that runs it."""

import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    hint,
    open_client,
    show,
)
from node.tasks.commands.verdicts import TaskArgument

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.tasks.schemas import TaskLog

POLL_SECONDS = 0.5
PIECES_MAX = 8
"""The most pieces of the log that are fetched in a row without a pause. An honest seller keeps only
half as many, so this stops one that sends without end.
"""
JSON_CHARS_MAX = 1 << 20
"""With --json, only this many characters from the end of the log are kept."""
_ENDED_STATES = ("delivered", "settled", "failed", "cancelled")


def logs(
    task: TaskArgument,
    follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Keep printing until the task has ended.")
    ] = False,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show the standard error and progress of a task's run.

    The node that runs the task sends this output only to the task's buyer, and nobody verifies it.
    That node keeps the last 64 KiB of each recent run until it restarts.

    \b
    Example:
      econode task logs 3f9a --follow
    """
    import msgspec

    from crdt.tasks import REJECTED
    from econode.formats import failure_codes

    text = ""
    last_piece = None
    with open_client(home, committee) as client:
        for piece in _poll_log(client, task, follow, json):
            if not json:
                _print_piece(piece, last_piece)
            text = (text + piece.text)[-JSON_CHARS_MAX:]
            last_piece = piece
        assert last_piece is not None
        failed_task = client.task(task) if last_piece.failure else None
    code = (
        failure_codes.choose_code(failed_task.reason_code, failed_task.reason)
        if failed_task
        else ""
    )
    is_rejected = code == failure_codes.INPUT_REJECTED
    if text and not text.endswith("\n") and not json:
        typer.echo()
    show(msgspec.structs.replace(last_piece, text=text), json, list)  # prints only with --json
    if last_piece.failure:
        hint((REJECTED if is_rejected else "the run failed: ") + last_piece.failure, json)
    elif last_piece.agent is None:
        hint(f"no agent has run it: it is {last_piece.state}", json)
    elif not text:
        hint(
            "the run wrote no standard error, or the executor no longer has it: executors keep"
            " only recent output, and lose it on restart",
            json,
        )


def _poll_log(client: NodeClient, task: str, follow: bool, as_json: bool) -> Iterator[TaskLog]:
    """Yield pieces of the task's log. With `follow`, keep polling until the task ends, even while
    its seller is unreachable."""
    from node.problem import Problem

    agent = None
    offset = 0
    last_warning = ""
    while True:
        try:
            for _ in range(PIECES_MAX):
                piece = client.task_log(task, agent, offset)
                agent = piece.agent
                offset = piece.offset
                yield piece
                if not piece.more:
                    break
            if not follow or piece.state in _ENDED_STATES:
                return
        except Problem as problem:
            is_unreachable = problem.type == "logs-unavailable"
            if not (follow and is_unreachable) or client.task(task).state in _ENDED_STATES:
                raise
            if problem.detail != last_warning:
                last_warning = problem.detail
                hint(last_warning, as_json)
        time.sleep(POLL_SECONDS)


def _print_piece(piece: TaskLog, previous: TaskLog | None) -> None:
    if piece.agent is not None and (previous is None or previous.agent != piece.agent):
        hint(f"executor: {piece.agent}", False)
    if piece.skipped:
        hint(f"… {piece.skipped} bytes are no longer kept", False)
    typer.echo(piece.text, nl=False)
    percent = piece.progress_ppm // 10_000
    last_percent = 0 if previous is None else previous.progress_ppm // 10_000
    if piece.running and percent != last_percent:
        hint(f"progress: {percent} %", False)
