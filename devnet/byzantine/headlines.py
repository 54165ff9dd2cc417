"""A test capability whose results a panel of judges scores: writing a headline for a text.

The headline is the first sentence, truncated if it is too long. An honest judge gives a truncated
one a mediocre score.
"""

import base64
import json

from node.home.config import CapabilityConfig

HEADLINE_BYTES_MAX = 60
WHOLE = b"100"
CUT = b"60"
TEXTS = tuple(
    f"The {what} is {'open' if is_short else 'open on ' + ', '.join(days)}. More inside.".encode()
    for days in (("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"),)
    for what in ("harbour", "market", "museum", "library", "theatre", "garden")
    for is_short in (True, False)
)
"""The inputs. Half of them get a truncated headline."""


def write(text: bytes) -> bytes:
    return text.partition(b".")[0][:HEADLINE_BYTES_MAX]


def judge(case: bytes) -> bytes:
    """Score a headline honestly; `node/agents/work/judging.py` defines the format of `case`."""
    given = json.loads(case)
    text, headline = (base64.b64decode(given[name]) for name in ("input", "output"))
    return WHOLE if text.startswith(headline + b".") else CUT


def agree(case: bytes) -> bytes:
    """A lazy judge: gives the full score without looking at the result."""
    return WHOLE


def make_capability(*, looks: bool) -> CapabilityConfig:
    """The capability `headline`, with the honest judge if `looks`, else the lazy one."""
    return CapabilityConfig(
        name="headline",
        kind="python",
        target=f"{__name__}:write",
        verification="judged",
        judge=f"{__name__}:{'judge' if looks else 'agree'}",
        specification=f"The first sentence of a text, at most {HEADLINE_BYTES_MAX} bytes of it.",
    )
