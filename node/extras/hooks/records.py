"""The stored record of a webhook."""

import msgspec

from node.extras.hooks.schemas import HookTopic


class HookTarget(msgspec.Struct, kw_only=True):
    """A webhook's URL and its delivery progress."""

    name: str
    url: str
    topics: tuple[HookTopic, ...]
    committee: str
    secret: bytes
    """The key with which each request is signed (HMAC-SHA256)."""
    created_ms: int
    position: int
    """The log entry at which delivery continues, starting with its event number `item`."""
    item: int = 0
    taken_ms: int | None = None
    failed_ms: int | None = None
    failure: str = ""
    job_end: int = 0
    """The number of the last end of a job that needs no delivery any more."""
