"""Defines how API responses are stored by idempotency key, so that a retried request gets the same
response."""

import msgspec

from node.problem import Problem

ANSWERS_KEPT_MAX = 10_000
"""The most responses that are kept for each token. As many again are kept for its frequent
("routine") writes.

Beyond that the oldest key is forgotten, and a request that repeats it is carried out again.
"""
ANSWER_BYTES_MAX = 16 * 1024
"""A response up to this size is kept for as long as its key is remembered."""
LONG_ANSWERS_BYTES_MAX = 64 << 20
"""The limit on the total size of one token's responses that exceed ANSWER_BYTES_MAX.

Beyond it, the oldest responses are replaced by the error `done-already`; their keys stay.
"""
NOTHING_BEGUN = "nothing-begun"
BEGUN = "begun"
"""Until a request's response is stored, the `media` field of its record holds one of these markers.
They say whether the request has led to a committee operation yet.

Older releases, which did not record progress, left that field empty.
"""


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


def make_already_done_response(request: bytes, reason: str, remedy: str) -> KeptAnswer:
    """The error `done-already`, stored in place of a successful response that cannot be kept."""
    detail = f"the request with this Idempotency-Key was carried out, and {reason}"
    problem = Problem("done-already", detail, where="Idempotency-Key", remedy=remedy, status=409)
    body = msgspec.json.encode(problem.to_document())
    return KeptAnswer(request, problem.status, "application/problem+json", body)
