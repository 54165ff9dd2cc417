"""The command `econode task rate`, and the options by which ratings choose a task's seller."""

from typing import Annotated, Literal

import typer

from node.commands.common import MAIN, CommitteeOption, HomeOption, JsonOption, open_client, show

RetriesOption = Annotated[
    int, typer.Option(metavar="N", help="Order a rejected result again elsewhere, up to N times.")
]
WrongCostOption = Annotated[
    float | None,
    typer.Option(
        metavar="CREDITS", help="What a wrong answer costs you; by default the best seller's price."
    ),
]


def rate(
    result: Annotated[str, typer.Argument(metavar="RESULT", help="The id of a task or a call.")],
    verdict: Annotated[Literal["right", "wrong"], typer.Argument(help="Your verdict on it.")],
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Rate a result as right or wrong.

    Ratings decide which sellers get your next orders, and other buyers hear of them. A rating
    changes no payment, and replaces an earlier one of the same result.

    \b
    Example:
      econode task rate 3f9a wrong
    """
    from node.logger.lines import escape
    from node.tasks import routes
    from node.tasks.schemas import RatingOrder

    with open_client(home, committee) as client:
        rated = client.call(routes.RATE, RatingOrder(result, verdict == "right"))
    counts = f"{rated.right:,} right and {rated.wrong:,} wrong"
    show(rated, json, lambda: [f"{rated.seller} now has {counts} for {escape(rated.capability)}"])
