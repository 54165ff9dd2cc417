"""The request that pauses or resumes sharing this machine."""

from typing import Annotated

import msgspec

from node.schemas.answer import Answer

_YEAR_MS = 365 * 86_400_000


class PauseOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to pause all that this node sells, or to resume it. Without `duration_ms`, a pause
    lasts until the owner ends it."""

    paused: bool
    duration_ms: Annotated[int, msgspec.Meta(ge=1_000, le=_YEAR_MS)] | None = None
