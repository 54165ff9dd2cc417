"""Helps `econode task` submit and follow tasks that run in one committee but are paid for with
credits transferred from another. Such a transfer, with its tasks, is called a funding."""

import time
from typing import TYPE_CHECKING, Any

from node.commands.common import hint
from node.text.shell import render_command

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.ledger.crossings.schemas import Funding

POLL_S = 0.2
"""Time between two polls of a funding's stage."""
_STAGES_AFTER_OPENING = ("working", "returning", "homeward", "done", "failed")
_ENDED_STAGES = ("done", "failed")


def follow(
    client: NodeClient, fundings: list[Funding], json: bool, *, to_end: bool
) -> list[Funding]:
    """Wait until each funding has opened its tasks; with `to_end`, until the tasks have ended and
    the unspent credits are back.

    Reports each step on standard error. Raises Problem for a funding that failed.
    """
    return [
        _wait_for_stage(client, funding, json, _ENDED_STAGES if to_end else _STAGES_AFTER_OPENING)
        for funding in fundings
    ]


def _wait_for_stage(
    client: NodeClient, funding: Funding, json: bool, final_stages: tuple[str, ...]
) -> Funding:
    from node.problem import Problem

    shown_stage = ""
    while True:
        if funding.stage != shown_stage:
            shown_stage = funding.stage
            hint(_describe_step(funding), json)
        if funding.stage in final_stages:
            break
        time.sleep(POLL_S)
        funding = client.funding(funding.id)
    if funding.stage == "failed":
        raise Problem(
            "funding-failed",
            f"paying for the tasks from another committee's ledger failed: {funding.reason};"
            f" {funding.returned or 0} of {funding.amount} credits went back to committee"
            f" {funding.source}",
            where=render_command("task show", funding.id[:16], committee=funding.target),
            status=409,
        )
    return funding


def _describe_step(funding: Funding) -> str:
    match funding.stage:
        case "leaving":
            return f"{funding.amount} credits leave {funding.source}"
        case "crossing":
            position = funding.exported_position
            return f"{funding.amount} credits left {funding.source} at position {position}"
        case "opening":
            return f"they are in {funding.target}: the tasks are being opened"
        case "working":
            return f"the tasks are open in {funding.target}, position {funding.opened_position}"
        case "returning":
            return f"the rest leaves {funding.target}"
        case "homeward":
            position = funding.returned_position
            return f"{funding.returned} credits left {funding.target} at position {position}"
        case "done":
            return f"{funding.returned} credits are back in {funding.source}"
        case _:
            return f"it failed: {funding.reason}"


def has_ended(funding: Funding) -> bool:
    return funding.stage in _ENDED_STAGES


def describe(funding: Funding) -> list[tuple[str, Any]]:
    """The labelled rows that `task show` prints about a funding."""
    pairs: list[tuple[str, Any]] = [
        ("funding", f"{funding.stage}: {_describe_step(funding)}"),
        ("paid from", f"{funding.source} ({funding.amount} credits)"),
    ]
    if funding.returned is not None:
        pairs.append(("sent back", f"{funding.returned} credits"))
    if funding.reason:
        pairs.append(("reason", funding.reason))
    return pairs


def find(client: NodeClient, prefix: str) -> Funding | None:
    """Find a funding by its own id or by the id of one of its tasks; None if there is none."""
    from node.problem import Problem

    try:
        return client.funding(prefix.partition(".")[0])
    except Problem as problem:
        if problem.type != "not-found":
            raise
        return None
