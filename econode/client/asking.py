"""Runs tasks for which the node, not the caller, chooses how the result is verified, which kind of
auction is held and which committee handles the task.

An auction decides which seller runs a task, and a committee is a group of nodes that holds such
auctions and keeps their ledger. This module is behind `node.ask_for` and `node.plan_ask`.
"""

from typing import Any, Literal, TypedDict

from econode.client.caller import ApiCaller
from econode.errors import Refused, TaskFailed
from econode.work import (
    Accept,
    Input,
    Result,
    make_limit_fields,
    read_input,
    read_questions,
    wait_behind,
)


class Wishes(TypedDict, total=False):
    """The optional keyword arguments of `ask_for` and `plan_ask`, which state the caller's
    requirements when the node chooses how to run a task.

    Attributes:
        budget: The highest total cost in credits, including verification and fees. Default: the
            node chooses.
        seconds: The time until the deadline, in seconds. Default: the node chooses.
        stakes: How much harm a wrong result would do; higher stakes buy stricter verification.
            Default: `"normal"`.
        questions: The number of questions in the input, one per line, if several nodes vote on the
            answers. Default: 1.
        sealed: Whether to encrypt the input and the result, as in `Terms`. Default: False.
        committee: The committee that must run the task. Default: the connection's committee if that
            is not `"main"`; otherwise the node chooses.
    """

    budget: int | None
    seconds: float | None
    stakes: Literal["low", "normal", "high"]
    questions: int
    sealed: bool
    committee: str


class Explained(Result):
    """A task's result, with an explanation of how the node chose to auction and verify the task.
    `ask_for` returns this kind of `Result`.

    Attributes:
        why: The terms that the node chose and the reason, in one line.
        committee: The committee that ran the task.
    """

    why: str
    committee: str


async def plan(caller: ApiCaller, capability: str, data: Input, wishes: Wishes) -> dict[str, Any]:
    """Ask the node how it would auction and verify a task, without submitting the task."""
    params, body = _make_request(caller, capability, wishes)
    body["input_bytes"] = len(read_input(data))
    return dict(await caller.ask_json("POST", "/v1/ask/plan", params, body=body))


async def ask_for(
    caller: ApiCaller,
    capability: str,
    data: Input,
    wishes: Wishes,
    accept: Accept | None,
    key: str | None,
) -> Explained:
    """Run a task, letting the node choose how to auction and verify it. If the task fails, ask the
    node for one more attempt."""
    params, body = _make_request(caller, capability, wishes)
    blob_params = {"sealed": "true"} if body.pop("sealed", False) else None
    read = read_questions if wishes.get("questions", 1) > 1 else read_input
    stored = await caller.ask_json("PUT", "/v1/blobs", blob_params, content=read(data))
    body["input"] = stored["digest"]
    submitted = await caller.ask_json("POST", "/v1/ask", params, body=body, key=key)
    try:
        return await _wait(caller, submitted, accept)
    except TaskFailed as failed:
        body["after"] = submitted["task"]
        try:
            submitted = await caller.ask_json(
                "POST", "/v1/ask", params, body=body, key=f"after.{submitted['task'][:32]}"
            )
        except Refused as refused:
            raise failed from refused
    return await _wait(caller, submitted, accept)


async def _wait(caller: ApiCaller, submitted: dict[str, Any], accept: Accept | None) -> Explained:
    chosen_plan = submitted["plan"]
    result = await wait_behind(
        caller.at(chosen_plan["committee"]), submitted["task"], accept, submitted["position"]
    )
    explained = Explained(result)
    vars(explained).update(vars(result), why=chosen_plan["why"], committee=chosen_plan["committee"])
    return explained


def _make_request(
    caller: ApiCaller, capability: str, wishes: Wishes
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the query parameters and the JSON body for `/v1/ask` or `/v1/ask/plan`."""
    body: dict[str, Any] = {"capability": capability, **wishes}
    body |= make_limit_fields(body.pop("budget", None), body.pop("seconds", None))
    default_committee = None if caller.committee == "main" else caller.committee
    return {"committee": body.pop("committee", default_committee)}, body
