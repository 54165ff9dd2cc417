"""Answers and requests of the local API about hooks."""

from typing import Annotated

import msgspec

from node.schemas.answer import Answer
from node.schemas.events import LedgerTopic

URL_CHARS_MAX = 2_000


class HookOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to send all events of some topics to an http or https URL, beginning with the next
    one. Without a name the hook is called after the URL's host."""

    url: Annotated[str, msgspec.Meta(min_length=1, max_length=URL_CHARS_MAX)]
    topics: Annotated[tuple[LedgerTopic, ...], msgspec.Meta(min_length=1, max_length=3)]
    name: Annotated[str, msgspec.Meta(pattern="^[A-Za-z0-9._-]{1,64}$")] | None = None


class Hook(Answer, frozen=True):
    """Where events go, without what is secret in the URL. All up to the entry at `position` are
    taken; `failure` says why the last attempt that failed did so, at `failed_ms`. `failing`: no
    attempt succeeds now."""

    name: str
    url: str
    topics: tuple[LedgerTopic, ...]
    committee: str
    position: int
    created_ms: int
    taken_ms: int | None = None
    failed_ms: int | None = None
    failure: str = ""
    failing: bool = False


class HookMade(Answer, frozen=True):
    """A new hook. `secret` is what its requests are signed with; it is told this once."""

    secret: str
    hook: Hook


class Hooks(Answer, frozen=True):
    """Hooks by name."""

    hooks: tuple[Hook, ...]
    next: str | None = None
