"""Finds the copies of a model that fit a request: its length, its content, and what it requires.

Requirements follow the model's name, as in `qwen3:8b?quantization=Q8_0&context=32768`, since every
client can send a name.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from node.models.overflow import describe_overflow, estimate_prompt, may_fit
from node.models.server_errors import ServerRejection
from node.problem import Problem
from protocols.calls.metering import TokenMeter
from protocols.models.model_list import ModelTraits

_REQUIREMENT = re.compile(
    r"context=(?P<context>[0-9]{1,10})|quanti[sz]ation=(?P<quantization>[\w.-]+)"
    r"|digest=(sha256:)?(?P<digest>[0-9a-f]{6,64})|priority=(?P<priority>low)"
)
_ABILITY_PATTERNS = {
    "vision": re.compile(rb'"type":\s*"image(_url)?"'),
    "audio": re.compile(rb'"type":\s*"input_audio"'),
    "tools": re.compile(rb'"tools":\s*\[\s*\{'),
}
_ANSWER_TOKENS = 1_024


@dataclass(frozen=True, slots=True)
class ModelCopy:
    """One node's copy of a model. A `context` of 0 is unknown; earlier releases have no traits."""

    context: int
    traits: ModelTraits | None


def strip_requirements(requested: str) -> str:
    return requested.partition("?")[0]


def has_low_priority(requested: str) -> bool:
    return "priority=low" in requested.partition("?")[2].lower().split("&")


def list_fitting(meter: TokenMeter, sources: Mapping[bytes, ModelCopy]) -> dict[bytes, ModelCopy]:
    """The sources that may get the request. Raises Problem if it rules them all out."""
    eligible = filter_by_requirements(meter.request.model, sources)
    tokens = estimate_prompt(meter)
    fitting = {key: source for key, source in eligible.items() if may_fit(tokens, source.context)}
    # The estimate may be too high, so fall back on sellers with traits: they never cut a prompt.
    fitting = fitting or {key: source for key, source in eligible.items() if source.traits}
    if eligible and not fitting:
        raise ServerRejection(
            400, describe_overflow(max(source.context for source in eligible.values()))
        )
    return fitting


def filter_by_requirements(
    requested: str, sources: Mapping[bytes, ModelCopy]
) -> dict[bytes, ModelCopy]:
    """The sources that meet the requirements after a model's name. Raises Problem."""
    name, _, query = requested.partition("?")
    remaining = dict(sources)
    for text in filter(None, query.split("&")):
        if (requirement := _REQUIREMENT.fullmatch(text.lower())) is None:
            known = "quantization=NAME, context=TOKENS, digest=HEX or priority=low"
            detail = f"expected {known}, got {text[:80]!r}"
            raise Problem("invalid-request", detail, where="model")
        remaining = {
            key: source for key, source in remaining.items() if _meets(source, requirement)
        }
        if not remaining:
            raise Problem(
                "model-not-found",
                f"no seller offers {name} with {query[:200]}",
                where="model",
                remedy="the list of models shows what each has, under `sources`",
                status=404,
            )
    return remaining


def grade_sources(
    meter: TokenMeter, sources: Mapping[bytes, ModelCopy]
) -> dict[bytes, tuple[int, int]]:
    """Grade each source by the abilities, then the tokens of context, that it lacks; 0 is best."""
    if len(sources) < 2:
        return dict.fromkeys(sources, (0, 0))
    needed = {name for name, pattern in _ABILITY_PATTERNS.items() if pattern.search(meter.body)}
    tokens = estimate_prompt(meter)
    needed_context = tokens + min(meter.outputs_max, _ANSWER_TOKENS)
    grades = {}
    for key, source in sources.items():
        abilities = source.traits.abilities if source.traits else None
        lacking = 0 if abilities is None else len(needed.difference(abilities))
        # An unknown context goes after those that hold a long prompt, and before those that do not.
        context = source.context or max(tokens, 4 * _ANSWER_TOKENS)
        grades[key] = lacking, max(0, needed_context - context)
    return grades


def _meets(source: ModelCopy, requirement: re.Match[str]) -> bool:
    if requirement["priority"]:
        return True
    if requirement["context"]:
        return source.context >= int(requirement["context"])
    if source.traits is None:
        return False
    if requirement["digest"]:
        return source.traits.digest.startswith(requirement["digest"])
    return source.traits.quantization.lower() == requirement["quantization"]
