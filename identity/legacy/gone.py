"""Former names without a successor. The program itself uses none of them."""

import re
from collections.abc import Awaitable, Callable

DURATION = re.compile(r"(\d{1,9})(ms|s|m|h)")
DURATION_MS_MAX = 30 * 24 * 3_600_000
CLOCK_BEHIND_MS_MAX = 2_000
CLOCK_FRESH_MS = 10_000
EXPORTS_LOOKED_MAX = 1_000
CERTIFICATE_LOOKS_MAX = 8
CLIENT_ID = 1
RECONNECT_S = 0.5
REPEATS_MAX = 3
Order = Callable[..., Awaitable[object]]
Ask = Callable[..., object]
CONTENT_ADDRESSED = frozenset({"/v1/blobs", "/v1/blobs/several"})
UNKEPT = CONTENT_ADDRESSED | {"/v1/hooks", "/v1/tokens"}
OF_ACTORS = frozenset(f"/v1/actors{end}" for end in ("", "/call", "/send", "/move", "/stop"))
RENEWED = "/v1/offers"
