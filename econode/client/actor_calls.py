"""Calls the methods of actors (replicated stateful objects) through a node's HTTP API."""

import uuid
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any

from econode.actor import ActorRef
from econode.client import transport
from econode.client.caller import ApiCaller
from econode.errors import ActorFailed, Error, NoAnswer, Refused

CALL_S = 30.0
"""Default timeout of a call to an actor, in seconds."""


def refer(
    caller: ApiCaller,
    address: str,
    seconds: float,
    key: str | None,
    finish: Callable[[Awaitable[Any]], Any] = lambda coroutine: coroutine,
) -> ActorRef:
    """Make a proxy object whose methods call a remote actor through a node's HTTP API.

    By default each method returns a coroutine to await. If the function `finish` is given, the
    coroutine is passed to it, and the method returns its result.
    """

    def deliver(
        verb: str, actor: str, method: str, arguments: Sequence[Any], keywords: Mapping[str, Any]
    ) -> Any:
        body = {"actor": actor, "method": method, "arguments": arguments, "keywords": keywords}
        return finish(
            _post_message(caller, verb, {**body, "seconds": seconds}, key or uuid.uuid4().hex)
        )

    return ActorRef(address, partial(deliver, "call"), partial(deliver, "send"))


def refer_blocking(caller: ApiCaller, address: str, seconds: float, key: str | None) -> ActorRef:
    """Make a reference to an actor whose calls block until the reply arrives."""
    return refer(caller, address, seconds, key, transport.finish)


async def _post_message(caller: ApiCaller, verb: str, body: dict[str, Any], key: str) -> Any:
    # Imported late, since most programs call no actor.
    from econode.formats.actor_values import encode

    try:
        content = encode(body)
    except (TypeError, ValueError, OverflowError, RecursionError) as error:
        detail = f"the arguments of {body['method']}() cannot be sent: {error}"
        remedy = "pass JSON values, dataclasses, sets, dates or bytes"
        raise Error("invalid-request", detail, f"actor {body['actor']}", remedy) from None
    try:
        response = await caller.ask_json("POST", f"/v1/actors/{verb}", content=content, key=key)
        return response["reply"]
    except Refused as refusal:
        if refusal.type == "actor-failed":
            raise ActorFailed(body["actor"], refusal.detail) from None
        if refusal.type == "no-answer":
            raise NoAnswer(refusal.detail, refusal.where, key, is_late=True) from None
        raise
