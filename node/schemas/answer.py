"""Defines the base class of the API's requests and responses, and the format of its error
responses."""

from typing import Annotated, Any

import msgspec

from econode.schemas.base import Answer as Answer
from econode.schemas.base import RunId as RunId
from node.problem import TYPE_PREFIX

FactDocument = Annotated[
    dict[str, Any], msgspec.Meta(extra_json_schema={"$ref": "#/components/schemas/Fact"})
]
"""A fact (an event in a committee's log) as JSON, made by `node.schemas.facts.describe_fact`.

`node/schemas/fact_schema.py` has its schema.
"""


KEY_HEADER = "Idempotency-Key"
CHANGES = frozenset({"POST", "PUT", "DELETE"})
"""The HTTP methods that change state.

An idempotency key makes them safe to repeat: see node/api/idempotency.py.
"""
TEMPORARY = frozenset({403, 429, 503})
"""HTTP statuses of requests that were not carried out but may succeed later.

Such responses are not stored under an idempotency key.
"""


class ProblemDocument(Answer, frozen=True):
    """An error response (RFC 9457). `type` is stable; `where` names the field, file or flag at
    fault; `remedy` suggests a fix."""

    type: Annotated[str, msgspec.Meta(pattern=f"^{TYPE_PREFIX}[a-z0-9-]+$")]
    title: str
    status: int
    detail: str
    where: str
    remedy: str
