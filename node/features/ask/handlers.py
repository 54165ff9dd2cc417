"""The local API's routes where the node chooses how a task is done."""

from typing import Annotated

from fastapi import Query, Request, Response

from node.api.bodies import answer, parse
from node.api.checks import COMMITTEE_CHARS_MAX
from node.api.handlers.base import Handlers, handles
from node.features.ask import routes
from node.features.ask.schemas import AskOrder, AskPlanOrder

AnyCommittee = Annotated[
    str | None,
    Query(
        min_length=1,
        max_length=COMMITTEE_CHARS_MAX,
        description="The committee's name, or its id; without it the node chooses.",
    ),
]


class AskHandlers(Handlers):
    """Answers the routes of this feature's routes.py."""

    @handles(routes.SUBMIT)
    async def _submit(self, request: Request, committee: AnyCommittee = None) -> Response:
        """Open a task whose mode, agents, auction and committee the node's rules choose."""
        wanted = parse(await request.body(), AskOrder)
        return answer(await self._node.ask.submit(wanted, committee))

    @handles(routes.PLAN)
    async def _plan(self, request: Request, committee: AnyCommittee = None) -> Response:
        """Preview the settings that the node's rules would choose, and why. Nothing is paid."""
        wanted = parse(await request.body(), AskPlanOrder)
        return answer(await self._node.ask.plan(wanted, committee))
