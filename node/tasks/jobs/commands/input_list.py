"""Lists the inputs of a sweep for `econode job show`. The project's history has their names."""

from collections.abc import Sequence
from typing import Any

from econode.exec.earlier_jobs.input_names import name_inputs
from econode.schemas.sweeps import InputShown
from econode.text.quantities import render_duration
from node.client.client import NodeClient
from node.commands import common
from node.commands.naming import name_end
from node.exec.routes import SWEEP
from node.problem import Problem
from node.schemas.needs import format_memory_size

_COLUMNS = ("#", "input", "state", "machine", "exit", "time", "memory", "failure")


def list_inputs(client: NodeClient, job: str) -> list[dict[str, Any]]:
    """One record for each input; none if the job is no sweep, or is not this token's to see."""
    inputs: list[InputShown] = []
    try:
        shown = client.call(SWEEP, prefix=job, first=0)
        while shown.inputs:
            inputs += shown.inputs
            if len(inputs) >= shown.count:
                break
            shown = client.call(SWEEP, prefix=job, first=len(inputs))
    except Problem as problem:
        if problem.status not in (403, 404):
            raise
        return []
    return [_describe(each) for each in name_inputs(job, shown, inputs)]


def _describe(shown: InputShown) -> dict[str, Any]:
    return {
        "number": shown.number or shown.index + 1,
        "input": shown.text,
        "state": shown.state,
        "seller": shown.seller,
        "exit_code": shown.exit_code,
        "run_ms": shown.run_ms,
        "memory_bytes": shown.memory_bytes,
        "failure": shown.failure,
        "is_machines_failure": shown.is_machines_failure,
    }


def render_inputs(inputs: Sequence[dict[str, Any]]) -> list[str]:
    if not inputs:
        return []
    rows = [_make_row(each) for each in sorted(inputs, key=lambda each: each["number"])]
    shown = [x for x in range(len(_COLUMNS)) if any(row[x] is not None for row in rows)]
    cells = [[row[x] for x in shown] for row in rows]
    return ["", *common.render_table([_COLUMNS[x] for x in shown], cells)]


def _make_row(each: dict[str, Any]) -> list[object]:
    is_here = each["state"] in ("running", "done", "failed")
    owner = "the machine's: " if each["is_machines_failure"] else ""
    return [
        each["number"],
        each["input"],
        each["state"],
        name_end(each["seller"]) if each["seller"] else "here" if is_here else None,
        each["exit_code"],
        each["run_ms"] and render_duration(each["run_ms"]),
        each["memory_bytes"] and format_memory_size(each["memory_bytes"]),
        owner + each["failure"] or None,
    ]
