"""Finds the content type of an HTTP service by its sample, which unlike a buyer's input may be sent
several times."""

import re
from contextlib import suppress
from dataclasses import replace

from econode.agents.calling import RunFailed, attempt
from node.agents.offers.commands.program import ServedProgram
from node.agents.work.openapi_bodies import FORM, JSON, TEXT, BodyFormat
from node.agents.work.service_route import ServiceRoute, is_json

_FORM_FIELDS = re.compile(rb"[^\s=&]+=[^\s&]*(&[^\s=&]+=[^\s&]*)*\s*")


def try_route(
    program: ServedProgram, route: ServiceRoute, sample: bytes, is_default: bool
) -> ServedProgram:
    """Run the sample, with other content types if need be. Returns the program with the outcome,
    and with `needs_sample` set if the route cannot take the default sample."""
    outcome = attempt(program.run, sample)
    is_unknown = route.body_format is None and not route.parses_json
    if _is_refusal(outcome) and is_unknown:
        for content_type in _list_content_types(sample):
            route.body_format = BodyFormat(content_type)
            retried = attempt(program.run, sample)
            if isinstance(retried, bytes):
                return replace(program, first_outcome=retried)
            if content_type == JSON:  # the failure that concerns the sample's fields
                outcome = retried
        route.body_format = None
    is_rejected = isinstance(outcome, RunFailed) and outcome.rejection is not None
    is_typed = route.parses_json or route.body_format not in (None, BodyFormat())
    return replace(
        program, first_outcome=outcome, needs_sample=is_default and is_rejected and is_typed
    )


def _is_refusal(outcome: bytes | RunFailed) -> bool:
    """Status 500 counts too: a route may crash on a body that its framework has not parsed."""
    return isinstance(outcome, RunFailed) and outcome.reason == "refused" and not outcome.is_passing


def _list_content_types(sample: bytes) -> list[str]:
    if is_json(sample):
        return [JSON]
    with suppress(UnicodeDecodeError):
        sample.decode()
        return [FORM, TEXT] if _FORM_FIELDS.fullmatch(sample) else [TEXT]
    return []
