"""Implements `econode task submit --wait-for-seller`, which publishes a wish (a public notice of
demand) and waits until somebody sells the capability."""

import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Annotated

import typer

from econode.text.quantities import render_duration
from node.commands.common import hint
from node.commands.reading import parse_duration

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.tasks.commands.verdicts import SubmissionTerms

SellerOption = Annotated[
    str | None,
    typer.Option(
        metavar="DURATION", help="While nobody sells this, publish a wish and wait, such as 1h."
    ),
]
SpecificationOption = Annotated[
    str | None, typer.Option(metavar="TEXT", help="Describe the work in the public wish.")
]


def parse_wish_options(
    duration: str | None, specification: str | None, *, is_plain: bool
) -> tuple[int, str] | None:
    """The milliseconds to wait and the wish's specification; None without a wish."""
    if duration is None:
        if specification is not None:
            raise typer.BadParameter("--specification describes a wish: add --wait-for-seller 1h")
        return None
    if not is_plain:
        raise typer.BadParameter("--wait-for-seller does not go with graphs or --funded-by")
    return parse_duration(duration), specification or ""


def await_seller(
    connect: Callable[[], NodeClient],
    terms: SubmissionTerms,
    wait_ms: int,
    specification: str,
    as_json: bool,
) -> None:
    """Renew the wish until a seller appears, even across a restart of the node. Raises Problem
    (no-seller) after `wait_ms`."""
    from econode.client.wishing import NO_SELLER_REMEDY, RENEW_S
    from node.problem import Problem
    from node.tasks.wishes import routes, schemas

    order = schemas.WishOrder(terms.capability, specification, terms.budget, terms.options)
    deadline = time.monotonic() + wait_ms / 1000
    last_obstacle = ""

    def renew_wish() -> str:
        try:
            with connect() as client:
                return client.call(routes.WISH, order).lack
        except Problem as problem:
            if not last_obstacle or problem.status not in (503, 504):
                raise
            return "your own node does not answer"

    while obstacle := renew_wish():
        if time.monotonic() >= deadline:
            detail = f"no seller came within {render_duration(wait_ms)}: {obstacle}"
            raise Problem("no-seller", detail, remedy=NO_SELLER_REMEDY, status=409)
        if obstacle != last_obstacle:
            hint(f"waiting for a seller, with a public wish: {obstacle}", as_json)
        last_obstacle = obstacle
        time.sleep(RENEW_S)
