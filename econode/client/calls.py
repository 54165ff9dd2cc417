"""Sends direct calls: runs a capability at a seller, without a task, an auction or checks.

A capability is a kind of work that sellers offer under a name. The buyer's node chooses a seller,
forwards the input, and pays for the call.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from urllib.parse import quote

from econode.client.caller import Caller
from econode.errors import InputRejected, NoAnswer, Refused
from econode.outcomes import Input
from econode.work import read_input

CALL_S_MAX = 3_600.0
"""The longest wait for output. The node itself ends a call whose seller is silent."""


class CallResult(bytes):
    """The result of a call: a `bytes` object with extra attributes.

    Attributes:
        price: The price of this call, in credits.
        seller: The PeerId of the agent that ran it.
        checks: Always `"none"`: nobody has checked the result.
    """

    price: float
    seller: str
    checks: str


async def call(caller: Caller, capability: str, data: Input, key: str | None) -> CallResult:
    path = _make_path(capability)
    content = read_input(data)
    try:
        answer = await caller.send(
            "POST", path, {"by": "call"}, content=content, key=key, answer_s=CALL_S_MAX
        )
    except Refused as refused:
        raise _convert_refusal(refused) from None
    result = CallResult(answer.content)
    result.price = float(answer.headers["econode-price"])
    result.seller, result.checks = (
        answer.headers["econode-seller"],
        answer.headers["econode-checks"],
    )
    return result


async def stream(caller: Caller, capability: str, data: Input) -> AsyncGenerator[bytes, None]:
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
