"""Derives the parameters of `econode exec` from `econode.exec.describe.options`, and reads them."""

import inspect
from collections.abc import Callable, Mapping, Sequence
from typing import Annotated, Any

import typer

from econode.exec.describe import forms
from econode.exec.describe.interfaces import list_offered, read_options
from econode.exec.describe.option import Interface
from econode.exec.describe.options import OPTIONS, Options
from econode.problem import Problem
from node.commands.reading import read_id

_OFFERED = list_offered(Interface.CLI)


def _annotate(field: str) -> Any:
    """The annotation of the parameter for a field of `Options`."""
    option = OPTIONS[field]
    name, form, _ = _OFFERED[field]
    if_omitted = f"[{option.if_omitted}]" if option.if_omitted else ""
    declared = typer.Option(
        *filter(None, (name, option.short)),
        help=" ".join(filter(None, (str(option.help), form.help, if_omitted))),
        metavar=option.metavar,
        min=form.bounds.get("ge"),
        max=form.bounds.get("le"),
        parser=read_id if form is forms.TYPED_JOBS else None,
        show_default=False,
    )
    type_ = list[str] if form.type == Sequence[str] else form.type
    return Annotated[type_ if _is_plain_switch(field) else type_ | None, declared]


def _is_plain_switch(field: str) -> bool:
    return _OFFERED[field].form is forms.SWITCH and "/" not in _OFFERED[field].name


def add_options[F: Callable[..., Any]](command: F) -> F:
    """Replace a function's `**` parameter by one for each option, under the name of its field."""
    first, *others, _ = inspect.signature(command).parameters.values()
    keyword = inspect.Parameter.POSITIONAL_OR_KEYWORD
    added = [
        inspect.Parameter(
            field,
            keyword,
            default=False if _is_plain_switch(field) else None,
            annotation=_annotate(field),
        )
        for field in _OFFERED
    ]
    parameters = [first, *added, *others]
    vars(command)["__signature__"] = inspect.Signature(parameters)
    command.__annotations__ = {each.name: each.annotation for each in parameters}
    return command


def read_typed(argv: Sequence[str], by_field: Mapping[str, Any]) -> Options:
    """Raises BadParameter."""
    given = {_OFFERED[field].name: value for field, value in by_field.items()}
    try:
        return read_options(Interface.CLI, given, argv=argv)
    except Problem as problem:
        raise explain_mistake(problem) from None


def explain_mistake(problem: Problem) -> typer.BadParameter:
    detail = "; ".join(filter(None, (problem.detail, problem.remedy)))
    return typer.BadParameter(detail, param_hint=problem.where or None)
