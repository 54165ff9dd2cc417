"""`econode reoffer` resumes offering a kind of task after the offer was withdrawn because this node
returned a wrong result (a "strike")."""

from typing import Annotated

import typer

from node.commands.common import HomeOption, JsonOption, open_client, show


def reoffer(
    name: Annotated[str, typer.Argument(metavar="NAME", help="The capability's name.")],
    risk_bond: Annotated[
        bool,
        typer.Option(
            "--risk-bond",
            help="Accept the risk: another outvoted result costs the bond and the seat.",
        ),
    ] = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Sell work again after a wrong result.

    A capability whose result was outvoted stays withdrawn for 30 days. If you offer it before then
    and it is outvoted again, the account loses its whole bond and its seat, and is banned.

    Fix the capability first. The node reruns the task that caused the strike, and refuses if the
    result still differs. A served program must be running.

    \b
    Example:
      econode reoffer word-count --risk-bond
    """
    from node.agents.offers import routes
    from node.agents.offers.schemas import ReofferRequest

    with open_client(home) as client:
        result = client.call(routes.REOFFER, ReofferRequest(risk_bond), name=name)
    show(result, json, lambda: [f"{result.name} is offered again", result.warning])


def register(app: typer.Typer) -> None:
    app.command("reoffer")(reoffer)
