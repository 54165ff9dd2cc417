"""Handles the HTTP requests that submit or preview a task whose settings, such as the budget and
the way to verify the result, the node chooses for the user."""

from typing import Annotated

from fastapi import Query, Request, Response

from node.api.bodies import answer, parse
from node.api.checks import COMMITTEE_CHARS_MAX
from node.api.handlers.base import Handlers, handles
from node.extras.ask import routes
from node.extras.ask.schemas import AskOrder, AskPlanOrder
from node.extras.ask.service import AskService

AnyCommittee = Annotated[
    str | None,
    Query(
        min_length=1,
        max_length=COMMITTEE_CHARS_MAX,
        description="The committee's name, or its id; without it the node chooses.",
    ),
]


class AskHandlers(Handlers):
    """Handles the HTTP requests that submit or preview a task whose settings, such as the budget
    and the way to verify the result, the node chooses for the user."""

    @handles(routes.SUBMIT)
    async def _submit(self, request: Request, committee: AnyCommittee = None) -> Response:
        """Submit a task and let the node choose its settings. A table of rules decides how the
        result is verified, how many nodes take part, how the task is auctioned and which committee
        handles it."""
        wanted = parse(await request.body(), AskOrder)
        return answer(await self._node.services[AskService].submit(wanted, committee))

    @handles(routes.PLAN)
    async def _plan(self, request: Request, committee: AnyCommittee = None) -> Response:
        """Preview the settings that the node would choose for a task, with the reason. Nothing is
        submitted or paid."""
        wanted = parse(await request.body(), AskPlanOrder)
        return answer(await self._node.services[AskService].plan(wanted, committee))
