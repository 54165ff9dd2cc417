"""API schemas for webhooks."""

from typing import Annotated, Literal

import msgspec

from node.schemas.answer import Answer
from node.schemas.events import LedgerTopic

URL_CHARS_MAX = 2_000
HookTopic = Literal[LedgerTopic, "jobs"]


class HookOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to add a webhook, which sends all future events of the chosen topics to an HTTP or
    HTTPS URL.

    The webhook's name defaults to the URL's host.
    """

    url: Annotated[str, msgspec.Meta(min_length=1, max_length=URL_CHARS_MAX)]
    topics: Annotated[tuple[HookTopic, ...], msgspec.Meta(min_length=1, max_length=4)]
    name: Annotated[str, msgspec.Meta(pattern="^[A-Za-z0-9._-]{1,64}$")] | None = None


class Hook(Answer, frozen=True):
    """A webhook and the progress of event delivery to it. Secrets are removed from its URL.

    Events up to the log entry at `position` have been delivered. `failure` is the reason for the
    last failed attempt, made at `failed_ms`. `failing`: deliveries are currently failing.
    """

    name: str
    url: str
    topics: tuple[HookTopic, ...]
    committee: str
    position: int
    created_ms: int
    taken_ms: int | None = None
    failed_ms: int | None = None
    failure: str = ""
    failing: bool = False


class HookMade(Answer, frozen=True):
    """A new webhook. `secret` is the key that signs its requests; it is shown only once."""

    secret: str
    hook: Hook


class Hooks(Answer, frozen=True):
    """The webhooks, sorted by name."""

    hooks: tuple[Hook, ...]
    next: str | None = None
