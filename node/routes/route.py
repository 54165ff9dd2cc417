"""Defines `Route`, which declares one route of the local API, and the types of its fields."""

from dataclasses import KW_ONLY, dataclass
from typing import Literal

from node.schemas.answer import CHANGES

BYTES = "application/octet-stream"
EVENTS = "text/event-stream"
JSON_BYTES_MAX = 64 * 1024
MODEL_APIS = OPENAI, ANTHROPIC = "/openai/", "/anthropic/"
"""Routes under these paths follow OpenAI's and Anthropic's APIs, including their error formats."""
CALLS = ("/v1/run/", *MODEL_APIS)
"""The paths of direct calls to sellers.

Such a request lasts until the seller has done the work, so these paths have their own request
limits.
"""

Right = Literal["anyone", "read", "models", "trade", "operate", "owner"]
"""The access right that a route requires of a token. node/api/rights.py says who has it.

`anyone` needs no token, and `owner` needs the owner's token from the file api.token.
"""
Repeat = Literal["harmless", "adds"]
"""The effect of sending a state-changing request twice.

`harmless`: the second request changes nothing, or is refused. `adds`: the second request pays or
creates again, so the commands keep the request's idempotency key on disk until it is answered.
"""
Replay = Literal["stored", "routine", "resumed", "secret", "never"]
"""How the node handles a request that is repeated with the same idempotency key.

`stored`: the node returns the first response, from disk.

`routine`: like `stored`, but for frequent requests, whose stored responses evict only each other.

`resumed`: like `stored`, but an interrupted request of several steps continues from the current
state.

`secret`: the first response is kept only in memory, because it holds a new secret.

`never`: the handler runs again, so it must be safe to repeat.
"""

Light = Literal["own", "market", "refused"]
"""How a light node (one that holds no log) handles a request.

`own`: it responds from its own account and tasks. `market`: it first fetches the sellers' offers
from the committee's members. `refused`: it rejects the request, which would need the whole log.
"""


@dataclass(frozen=True, slots=True)
class Route[T]:
    """The declaration of one route.

    The check of access rights, the limit on the body, the commands' handling of lost responses and
    the OpenAPI document are all derived from it.
    """

    method: str
    path: str
    response: type[T]
    """The struct of the response or of its events, or `bytes`."""
    _: KW_ONLY
    right: Right
    repeat: Repeat | None = None
    """The effect of sending the request twice. Required for every method but GET."""
    replay: Replay = "stored"
    body: type | None = None
    """The struct of the request's body, or `bytes`."""
    body_bytes_max: int = JSON_BYTES_MAX
    media: str = BYTES
    """The media type of a response that is not one JSON document."""
    problems: tuple[int, ...] = ()
    """The route's error statuses, beyond those that follow from its method and path."""
    others: tuple[int, ...] = ()
    """Statuses other than 200 that may carry a `response`, too."""
    light: Light | None = None
    """How a light node handles the route.

    None means `own`, or `refused` in a feature that does not work on light nodes.
    """
    is_frequent: bool = False
    """Whether a request line (`node/api/request_lines.py`) may carry the route's requests."""

    def __post_init__(self) -> None:
        needs_repeat = self.method in CHANGES
        has_repeat = self.repeat is not None
        if needs_repeat != has_repeat:
            wanted = "needs" if self.repeat is None else "takes no"
            raise ValueError(f"the route {self.method} {self.path} {wanted} `repeat`")
