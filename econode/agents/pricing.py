"""The argument and the result of a seller's price function, and their form on the way to the node.

The node sends a `JobToPrice` as JSON, and gets `{"price": CREDITS}`, `{"price": null}` for a pass,
or `{"error": TEXT}`. This module needs only the standard library.
"""

import json
import math
import numbers
import reprlib
import threading
from collections.abc import Callable
from dataclasses import dataclass, fields
from typing import Any, Literal

from econode.agents.calling import describe

SHIPPED_STRATEGIES = ("cost_plus", "truthful", "underbid")
BY_PROGRAM = "program"
"""The strategy of an offer whose program has a price function."""
PRICE_MAX = (1 << 63) - 1
HUNG_MAX = 8
"""The most calls of a price function that may be unfinished. The node makes one at a time, so all
but one have exceeded their time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JobToPrice:
    """The work for which a price function names a price. All amounts are credits for one input.

    docs/reference/agents.md describes the fields.
    """

    capability: str
    kind: Literal["task", "call"]
    budget: int
    cost: int
    last_price: int
    recent_prices: tuple[int, ...] = ()
    won_last: bool = False
    last_bid: int | None = None
    pays_own_bid: bool = True
    input_bytes: int = 0
    items: int = 1
    buyer: str | None = None
    load: int = 0
    slots: int = 1


PriceFunction = Callable[[JobToPrice], float | None]
"""A function that gets a job and returns its price in credits, or None to pass.
[Agents in detail](agents.md#prices-that-your-code-sets) lists the job's fields."""


def read_job(values: dict[str, Any]) -> JobToPrice:
    """Build a job from its JSON object. Fields that a newer node has added are ignored."""
    known = {field.name: values[field.name] for field in fields(JobToPrice)}
    known["recent_prices"] = tuple(known["recent_prices"])
    return JobToPrice(**known)


def make_price_reply(decide: Callable[[], object]) -> bytes:
    """Call `decide`, which runs the owner's code, and encode its price, pass or failure."""
    try:
        price = decide()
        if price is None:
            return b'{"price": null}'
        is_number = isinstance(price, numbers.Real) and not isinstance(price, bool)
        amount: Any = price
        if is_number and 0 <= amount <= PRICE_MAX:
            return json.dumps({"price": int(math.ceil(amount))}).encode()  # noqa: RUF046 - numpy's
        error = f"expected credits from 0 up, or None, got {reprlib.repr(price)}"
    except BaseException as raised:  # the owner's code may raise anything, SystemExit too
        error = describe(raised)
    return json.dumps({"error": error}).encode()


class ServedPrice:
    """A price function that a program serves to its node, in the threads of the node's requests."""

    def __init__(self, function: PriceFunction) -> None:
        self._function = function
        self._threads = threading.BoundedSemaphore(HUNG_MAX)

    def reply(self, request: bytes) -> bytes:
        if not self._threads.acquire(blocking=False):
            error = f"{HUNG_MAX} earlier calls of it have not returned; restart the program"
            return json.dumps({"error": error}).encode()
        try:
            return make_price_reply(lambda: self._function(read_job(json.loads(request))))
        finally:
            self._threads.release()
