"""Runs an owner's strategy from config.toml, in a worker process of the node."""

import json
import random
from functools import cache
from pkgutil import resolve_name
from typing import Any

from econode.agents.pricing import JobToPrice, make_price_reply, read_job
from protocols.agents.strategies import ONE_LOT, Decision, View, Worth, get_price


def reply(request: bytes) -> bytes:
    """The price for the job in `request`. A request without a job only loads the strategy."""
    asked = json.loads(request)

    def decide() -> object:
        strategy = _load(asked["strategy"])
        if asked["job"] is None:
            return None
        job = read_job(asked["job"])
        if not hasattr(strategy, "decide"):
            return strategy(job)
        decision = strategy.decide(_make_view(job, asked), random.Random())
        if not isinstance(decision, Decision):
            raise TypeError(f"expected a Decision, got {type(decision).__name__}")
        return get_price(decision)

    return make_price_reply(decide)


@cache
def _load(name: str) -> Any:
    strategy = resolve_name(name)
    if isinstance(strategy, type):
        strategy = strategy()
    if not (hasattr(strategy, "decide") or callable(strategy)):
        raise TypeError(
            "expected a function of the job, or an object with decide(view, rng), got"
            f" {type(strategy).__name__}"
        )
    return strategy


def _make_view(job: JobToPrice, asked: dict[str, Any]) -> View:
    return View(
        kind="first_price" if job.pays_own_bid else "vickrey",
        direction="reverse",
        worth=(Worth(ONE_LOT, job.cost, job.budget),),
        auction=bytes.fromhex(asked["task"]),
        margin_ppm=asked["margin_ppm"],
        capability=bytes.fromhex(asked["capability"]),
        input_bytes=job.input_bytes,
        job=job,
    )
