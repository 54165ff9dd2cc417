"""Defines how API responses are stored by idempotency key, so that a retried request gets the same
response."""

import msgspec

from node.problem import Problem

ANSWERS_KEPT_MAX = 10_000
"""The last ones of each token, and as many of its routine writes; an older key is as good as
new."""
ANSWER_BYTES_MAX = 16 * 1024
"""A response up to this size is kept as long as its key."""
LONG_ANSWERS_BYTES_MAX = 64 << 20
"""All longer responses of one token. The oldest give way to `done-already`; their keys stay."""


class KeptAnswer(msgspec.Struct, frozen=True):
    """The stored response to an API request with an idempotency key, together with the request's
    SHA-256.

    Until there is a response, the status is 0 and the record describes the operation that was
    started. `is_routine` marks frequent writes, such as lock renewals, which do not evict the keys
    of payments.
    """

    request: bytes
    status: int = 0
    media: str = ""
    body: bytes = b""
    is_routine: bool = False


def make_done(request: bytes, why: str, remedy: str) -> KeptAnswer:
    """Stands for the response to a request that was carried out, where that is not kept."""
    detail = f"the request with this Idempotency-Key was carried out, and {why}"
    problem = Problem("done-already", detail, where="Idempotency-Key", remedy=remedy, status=409)
    body = msgspec.json.encode(problem.to_document())
    return KeptAnswer(request, problem.status, "application/problem+json", body)
