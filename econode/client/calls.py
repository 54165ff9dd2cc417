"""Sends direct calls: runs a capability at a seller, without a task, an auction or checks.

A capability is a kind of work that sellers offer under a name. The buyer's node chooses a seller,
forwards the input, and pays for the call.
"""

from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from typing import Any
from urllib.parse import quote

from econode.client.caller import ApiCaller
from econode.client.verdicts import judge
from econode.errors import Error, InputRejected, NoAnswer, NotAccepted, Refused
from econode.formats.failure_codes import RETRIES_MAX
from econode.formats.value_bytes import ValueBytes
from econode.outcomes import Accept, Input, Result, read_why
from econode.work import read_input

CALL_S_MAX = 3_600.0
"""The longest wait for output. The node itself ends a call whose seller is silent."""


class CallResult(ValueBytes):
    """The result of a call: a `bytes` object with extra attributes.

    Attributes:
        price: The price of this call, in credits.
        seller: The PeerId of the agent that ran it.
        checks: Always `"none"`: nobody has checked the result.
        id: The call's id, by which `node.rate` can rate it later.
        why: Why this agent has got the call.
    """

    price: float
    seller: str
    checks: str
    id: str
    why: str


def find_id(result: Result | CallResult | str) -> str:
    """The id by which a result is rated."""
    if isinstance(result, str):
        return result
    if isinstance(result, Result | CallResult):
        return result.task if isinstance(result, Result) else result.id
    raise TypeError(
        f"expected a result of `run`, `map` or `call`, or its id, got {type(result).__name__}: "
        "pass the result as it was returned"
    )


async def call(
    caller: ApiCaller,
    capability: str,
    data: Input,
    key: str | None,
    accept: Accept | None,
    retries: int,
    wrong_cost: float | None,
) -> CallResult:
    if retries not in range(RETRIES_MAX + 1):
        raise Error("invalid-option", f"expected 0 to {RETRIES_MAX}, got {retries!r}", "retries")
    content = read_input(data)
    params = {"by": "call", "will_judge": bool(accept) or None, "wrong_cost": wrong_cost}
    result = await _buy(caller, capability, content, params, key)
    tried = []
    while accept is not None:
        is_right = await judge(accept, result)
        await caller.ask_json("POST", "/v1/ratings", body={"result": result.id, "right": is_right})
        if is_right:
            break
        tried.append(result.seller)
        detail = "the result was not accepted; a call is paid all the same"
        refusal = NotAccepted(result.id, detail, result.seller, result.price)
        if len(tried) > retries:
            raise refusal
        params["after"] = ",".join(tried)
        try:
            result = await _buy(caller, capability, content, params, key and f"{key}.{len(tried)}")
        except Refused as refused:
            if refused.type != "no-seller":
                raise
            refusal.remedy = "no other good seller takes it now"
            raise refusal from refused
    return result


async def _buy(
    caller: ApiCaller, capability: str, content: bytes, params: Mapping[str, Any], key: str | None
) -> CallResult:
    try:
        answer = await caller.send(
            "POST", _make_path(capability), params, content=content, key=key, answer_s=CALL_S_MAX
        )
    except Refused as refused:
        raise _convert_refusal(refused) from None
    result, headers = CallResult(answer.content), answer.headers
    result.price = float(headers["econode-price"])
    result.seller, result.checks = headers["econode-seller"], headers["econode-checks"]
    result.id, result.why = headers.get("econode-result", ""), read_why(headers)
    return result


async def stream(caller: ApiCaller, capability: str, data: Input) -> AsyncGenerator[bytes, None]:
    path = _make_path(capability)
    content = read_input(data)
    source = caller.download(path, {"by": "stream"}, content=content, answer_s=CALL_S_MAX)
    has_begun = False
    try:
        async with aclosing(source) as pieces:
            async for piece in pieces:
                has_begun = True
                yield piece
    except Refused as refused:
        raise _convert_refusal(refused) from None
    except NoAnswer as lost:
        if not has_begun or lost.is_late:
            raise
        detail = f"the output of {capability} broke off: the work failed, or a node stopped"
        broken = NoAnswer(detail, lost.where, None)
        broken.remedy = "a failed call is free; `call` with the same input tells why the work fails"
        raise broken from lost


def _make_path(capability: str) -> str:
    return f"/v1/run/{quote(capability, safe='@')}"


def _convert_refusal(refused: Refused) -> Exception:
    is_rejected = refused.type == "input-rejected"
    if is_rejected:
        return InputRejected("", refused.detail, refused.where)
    return refused
