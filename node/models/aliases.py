"""Resolves and lists `[api.model_aliases]`: other names for models, for agents that insist on one.

An alias wins over an offered model of its name. Otherwise a seller could draw an agent's prompts to
itself by naming a model.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase

from msgspec.structs import replace

from node.home.config_calls import Panel
from node.models.fit import ModelCopy, filter_by_requirements, strip_requirements
from node.models.schemas import Model, ModelSource
from node.problem import Problem
from protocols.models.model_list import ModelTraits

Aliases = Mapping[str, str | Panel]


def _match(aliases: Aliases, name: str) -> str | Panel | None:
    patterns = [name] if name in aliases else [x for x in aliases if fnmatchcase(name, x)]
    return aliases[max(patterns, key=len)] if patterns else None


def find_panel(aliases: Aliases, requested: str) -> Panel | None:
    target = _match(aliases, strip_requirements(requested))
    return target if isinstance(target, Panel) else None


def resolve_alias(aliases: Aliases, requested: str) -> str:
    """The model that a name means, with the requirements of both the alias and the request."""
    name, _, required = requested.partition("?")
    if not isinstance(target := _match(aliases, name), str):
        return requested
    separator = "&" if "?" in target else "?"
    return f"{target}{separator}{required}" if required else target


def find_model(aliases: Aliases, offered: Sequence[Model], requested: str) -> Model | None:
    """Describe the model that a name means, by the sources that meet its requirements.

    Returns None if the model is not offered. Raises Problem if no source meets them.
    """
    if panel := find_panel(aliases, requested):
        return _describe_panel(panel, aliases, offered, requested)
    target = resolve_alias(aliases, requested)
    name = strip_requirements(target)
    by_name = {entry.id: entry for entry in offered}
    model = by_name.get(name) or by_name.get(f"{name}:latest")
    if model is None:
        return None
    if name != target:
        model = _apply_requirements(model, target)
    return replace(model, id=requested, alias_of=None if target == requested else target)


def add_aliases(aliases: Aliases, offered: Sequence[Model]) -> tuple[Model, ...]:
    """The offered models, followed by the aliases that can be called now."""
    listed = [entry for entry in offered if _match(aliases, entry.id) in (None, entry.id)]
    for name in (name for name, target in aliases.items() if name != target):
        with suppress(Problem):  # a request for the alias says which requirement is not met
            if model := find_model(aliases, offered, name):
                listed.append(model)
    return tuple(listed)


def _describe_panel(
    panel: Panel, aliases: Aliases, offered: Sequence[Model], name: str
) -> Model | None:
    """Its prices are those of asking each offered member once."""
    members: list[Model] = []
    for member in panel.models:
        with suppress(Problem):
            members += filter(None, [find_model({}, offered, resolve_alias(aliases, member))])
    if not members:
        return None
    context = min(filter(None, (member.context_length for member in members)), default=None)
    return replace(
        members[0],
        id=name,
        sellers=len({source.seller for member in members for source in member.sources}),
        price_in=sum(member.price_in for member in members),
        price_out=sum(member.price_out for member in members),
        price_cached=sum(member.price_cached for member in members),
        context_length=context,
        max_model_len=context,
        sources=(),
        alias_of=None,
        panel=panel.models,
    )


def _apply_requirements(model: Model, target: str) -> Model:
    matching = filter_by_requirements(
        target, {source.seller.encode(): _convert_source(source) for source in model.sources}
    )
    sources = tuple(source for source in model.sources if source.seller.encode() in matching)
    context = max((source.context for source in matching.values()), default=0) or None
    return replace(
        model, sellers=len(sources), context_length=context, max_model_len=context, sources=sources
    )


def _convert_source(source: ModelSource) -> ModelCopy:
    traits = ModelTraits(
        "", quantization=source.quantization or "", digest=source.digest or "", abilities=None
    )
    return ModelCopy(source.context_length or 0, traits)
