"""Work for which the node chooses how it is done."""

from typing import Any, Literal, TypedDict

from econode.caller import Caller
from econode.errors import Refused, TaskFailed
from econode.work import Accept, Input, Result, name_limits, read_input, read_questions, wait_behind


class Wishes(TypedDict, total=False):
    """`budget`: the most that it may cost in all, with checks and fee. `stakes`: how much harm a
    wrong result does. `committee`: only there; without it the node chooses, unless `connect` named
    another one than main. The others are as in `Terms`."""

    budget: int | None
    seconds: float | None
    stakes: Literal["low", "normal", "high"]
    questions: int
    sealed: bool
    committee: str


class Explained(Result):
    """A result, and how it came about."""

    why: str
    """The node's choice, in one line."""
    committee: str
    """Where its task is."""


async def plan(caller: Caller, capability: str, data: Input, wishes: Wishes) -> dict[str, Any]:
    params, body = _make_request(caller, capability, wishes)
    body["input_bytes"] = len(read_input(data))
    return dict(await caller.ask_json("POST", "/v1/ask/plan", params, body=body))


async def ask_for(
    caller: Caller,
    capability: str,
    data: Input,
    wishes: Wishes,
    accept: Accept | None,
    key: str | None,
) -> Explained:
    params, body = _make_request(caller, capability, wishes)
    sealed = {"sealed": "true"} if body.pop("sealed", False) else None
    read = read_questions if wishes.get("questions", 1) > 1 else read_input
    stored = await caller.ask_json("PUT", "/v1/blobs", sealed, content=read(data))
    body["input"] = stored["digest"]
    asked = await caller.ask_json("POST", "/v1/ask", params, body=body, key=key)
    try:
        return await _wait(caller, asked, accept)
    except TaskFailed as failed:
        body["after"] = asked["task"]
        try:
            asked = await caller.ask_json(
                "POST", "/v1/ask", params, body=body, key=f"after.{asked['task'][:32]}"
            )
        except Refused as refused:
            raise failed from refused
    return await _wait(caller, asked, accept)


async def _wait(caller: Caller, asked: dict[str, Any], accept: Accept | None) -> Explained:
    chosen = asked["plan"]
    result = await wait_behind(
        caller.at(chosen["committee"]), asked["task"], accept, asked["position"]
    )
    explained = Explained(result)
    vars(explained).update(vars(result), why=chosen["why"], committee=chosen["committee"])
    return explained


def _make_request(
    caller: Caller, capability: str, wishes: Wishes
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Query and body."""
    body: dict[str, Any] = {"capability": capability, **wishes}
    body |= name_limits(body.pop("budget", None), body.pop("seconds", None))
    connected = None if caller.committee == "main" else caller.committee
    return {"committee": body.pop("committee", connected)}, body
