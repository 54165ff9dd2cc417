"""Constants, functions and classes that were removed from Econode without a replacement.

They are kept only so that programs written for earlier releases can still import them, with a
DeprecationWarning. Econode itself uses none of them.
"""

import re
from collections.abc import Awaitable, Callable
from signal import SIGHUP, SIGINT, SIGTERM
from typing import Any

from econode.legacy.adapters import load
from identity.keys import compute_peer_id

DURATION = re.compile(r"(\d{1,9})(ms|s|m|h)")
DURATION_MS_MAX = 30 * 24 * 3_600_000
CLOCK_BEHIND_MS_MAX = 2_000
CLOCK_FRESH_MS = 10_000
EXPORTS_LOOKED_MAX = 1_000
CERTIFICATE_LOOKS_MAX = 8
CLIENT_ID = 1
DIRECT_SECONDS_MAX = 1.0
RECONNECT_S = 0.5
REPEATS_MAX = 3
ANSWER_BYTES_MAX = 16 * 1024
BUDGET_DEFAULT = 100
ENDING = (SIGINT, SIGTERM, SIGHUP)
KEPT = frozenset({1414, 2497})
LEASES = 4
VERSION_2 = 2
VERSION_3 = 3
VERSION_4 = 4
LOG_BYTES_MAX = 64 << 20
Order = Callable[..., Awaitable[object]]
Ask = Callable[..., object]
CONTENT_ADDRESSED = frozenset({"/v1/blobs", "/v1/blobs/several"})
UNKEPT = CONTENT_ADDRESSED | {"/v1/hooks", "/v1/tokens"}
OF_ACTORS = frozenset(f"/v1/actors{end}" for end in ("", "/call", "/send", "/move", "/stop"))
RENEWED = "/v1/offers"


class Bucket:
    """A token bucket: `node.links.rate.RateLimit`, with other names for its parameters."""

    def __init__(self, rate: float, size: int) -> None:
        self._limit = load("node.links.rate:RateLimit")(rate, size)

    def take(self, now_s: float) -> bool:
        return bool(self._limit.take(now_s))


def check_range(field: str, value: int, least: int, most: int) -> None:
    """Raise the API's error `Problem` unless `value` is between `least` and `most`."""
    if not least <= value <= most:
        raise load("node.api.checks:invalid")(field, f"from {least} to {most}")


def find_capability(place: Any, name: str, wanted: str | None = None) -> tuple[bytes, str]:
    """Return the id of the capability (kind of task) that is offered as NAME, NAME@VERSION or an
    id, and the way in which its results are verified.

    Raises Problem.
    """
    chosen = load("node.features.tasks.tasks.specs:choose_for")(place, name, wanted)
    return chosen.id, chosen.verification


def name_peer(key: bytes) -> str:
    """The peer id of a public key."""
    return compute_peer_id(key)
