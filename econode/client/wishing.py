"""Waits until somebody sells a capability, while the node publishes a wish (a signal of demand).

A capability is a kind of task. The wish tells sellers that a buyer waits for it, and lapses unless
it is renewed.
"""

import time
from collections.abc import Mapping
from typing import Any

from econode.client.caller import ApiCaller
from econode.errors import Error, NoAnswer, NotRunning

RENEW_S = 1.0
NO_SELLER_REMEDY = "wait longer, raise the budget, or ask an owner to offer it; nothing was paid"


async def wait_for_seller(caller: ApiCaller, wish: Mapping[str, Any], seconds: float) -> None:
    """Renew the wish until a seller appears. Raises Error (`no-seller`) after `seconds`."""
    deadline = time.monotonic() + seconds
    obstacle = ""
    while True:
        try:
            obstacle = (await caller.ask_json("PUT", "/v1/market/wishes", body=wish))["lack"]
        except (NoAnswer, NotRunning):
            if not obstacle:  # fail only on the first request; later the node may be restarting
                raise
            obstacle = "your own node does not answer"
        if not obstacle:
            return
        if not time.monotonic() < deadline:
            detail = f"no seller came within {seconds:g} s: {obstacle}"
            raise Error("no-seller", detail, wish["capability"], NO_SELLER_REMEDY)
        await caller.sleep(RENEW_S)
