"""The records of an API access token (`Grant`), and of its reservations of credits
(`CreditHold`)."""

from collections.abc import Callable
from typing import Literal, NamedTuple

import msgspec

from node.schemas.tokens import PERIODS_MS, May, Period

Kind = Literal[
    "fee", "answer", "sum", "task", "pool", "auction", "variable", "deposit", "funding", "cell"
]
"""The kind of a hold, which decides when and at what cost it is settled.

`fee` is an operation's fee, charged when the operation is executed, even if it is rejected.
`answer` is the fee of an operation that is free if accepted (such as a bid for a task), so it is
charged only on rejection. `sum` is a payment, charged only if the operation is accepted. `cell` is
the deposit for a stored value: it costs nothing, and is released when the deposit is returned. All
others are settled when their `subject`, such as a task, has ended.
"""


KEPT_ID = 1
"""The id of the token that the node keeps for MCP. It is fixed, so that the agent's jobs and notes
stay its own after a restore, or when the owner undoes a revocation."""


class SpaceLookup(NamedTuple):
    """A service that converts the name of a shared memory space to the form in which `Grant.spaces`
    lists it. `identify` may raise Problem.
    """

    identify: Callable[[str], str]


class Grant(msgspec.Struct, kw_only=True):
    """A token of the local API. Its secret is not kept, only the digest of it."""

    id: int
    name: str
    digest: bytes
    may: May
    limit: int | None
    period: Period | None
    created_ms: int
    expires_ms: int | None
    revoked_ms: int | None = None
    used_ms: int | None = None
    began_ms: int
    """When the present spending period began. `limit` applies to each period anew."""
    spent: int = 0
    """The credits spent in the present period."""
    reserved: int = 0
    """The most that requests under way may cost. Not stored: it is the sum of the holds."""
    spaces: tuple[str, ...] = ()
    """The addresses of the shared memory spaces that the token may open, or `private`."""
    origins: tuple[str, ...] = ()
    """The origins of the web pages that may call language models with this token."""

    @property
    def is_kept(self) -> bool:
        return self.id == KEPT_ID

    def has_expired(self, now_ms: int) -> bool:
        return self.expires_ms is not None and now_ms >= self.expires_ms

    def begin_period(self, now_ms: int) -> None:
        """Reset `spent` if a new spending period has begun. Setting the clock back by less than one
        period does not begin a new one.
        """
        if self.period is None:
            return
        length = PERIODS_MS[self.period]
        if not -length <= now_ms - self.began_ms < length:
            self.began_ms = now_ms - (now_ms - self.created_ms) % length
            self.spent = 0

    def get_next_ms(self) -> int | None:
        """When the next period begins."""
        if self.period is None:
            return None
        return self.began_ms + PERIODS_MS[self.period]


class CreditHold(msgspec.Struct, kw_only=True):
    """A reservation of `most` credits for one part (`item`) of an operation's cost.

    `position` is where the committee's log stood when the operation was signed.
    """

    operation: bytes
    item: int
    grant: int
    committee: bytes
    nonce: int
    position: int
    kind: Kind
    subject: bytes
    most: int
    executed: bool = False
