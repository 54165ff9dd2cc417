"""econode memory model: the embedding model that searches notes by meaning."""

from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import (
    HomeOption,
    JsonOption,
    make_printable,
    open_client,
    open_home,
    show,
)

if TYPE_CHECKING:
    from node.memory.meaning.schemas import MeaningState


def _model(
    source: Annotated[
        str | None,
        typer.Argument(
            metavar="[MODEL]",
            help="A folder, or a name on the Hugging Face hub to download.",
            parser=str,
        ),
    ] = None,
    remove: Annotated[bool, typer.Option("--remove", help="Search by words alone.")] = False,
    home: HomeOption = None,
    as_json: JsonOption = False,
) -> None:
    """Search by meaning, with a small model.

    Without MODEL, show the model in use. Needs the extra `meaning`.

    \b
    Example:
      econode memory model intfloat/e5-small-v2
    """
    from node.machine.installation import check_extra
    from node.memory.meaning import model, routes

    if source is not None and remove:
        raise typer.BadParameter("expected a model or --remove, got both", param_hint="MODEL")
    with open_client(home) as client:
        state = client.call(routes.SHOW)
    if source is not None:
        check_extra("tokenizers", "meaning")
        model.install(open_home(home).path, source)
    elif remove:
        model.remove(open_home(home).path)
    if source is not None or remove:
        with open_client(home) as client:
            state = client.call(routes.RELOAD)
    show(state, as_json, lambda: [make_printable(_describe(state, model.DEFAULT))])


def _describe(state: MeaningState, default: str) -> str:
    if state.failure is not None:
        return f"searches go by words alone: {state.failure}"
    if state.model is None:
        return f"searches go by words alone; to add meaning: econode memory model {default}"
    return f"{state.model}: {state.embedded} notes are embedded, {state.waiting} wait"


def register(root: typer.Typer) -> None:
    memory = next(group for group in root.registered_groups if group.name == "memory")
    assert memory.typer_instance is not None
    memory.typer_instance.command("model")(_model)
