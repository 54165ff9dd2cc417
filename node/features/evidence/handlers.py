"""The local API's routes about evidence."""

from typing import Annotated

from fastapi import Query, Request, Response

from node.api.bodies import answer, give_bytes
from node.api.checks import COMMITTEE_CHARS_MAX, Cursor, Prefix, Proof
from node.api.handlers.base import Handlers, handles
from node.features.evidence import routes
from node.features.evidence.schemas import CASES_PER_PAGE_MAX
from protocols.genesis import MAIN_COMMITTEE

Order = Annotated[
    str | None,
    Query(
        max_length=COMMITTEE_CHARS_MAX, description="The committee that should apply the penalty."
    ),
]


class EvidenceHandlers(Handlers):
    """Answers the routes of this feature's routes.py."""

    @handles(routes.LIST)
    async def _list(
        self,
        limit: Annotated[int, Query(ge=1, le=CASES_PER_PAGE_MAX)] = 100,
        cursor: Cursor = None,
    ) -> Response:
        """Proven offences that this node knows of, the newest first."""
        return answer(await self._node.evidence.recent(limit, cursor))

    @handles(routes.SHOW)
    async def _show(self, prefix: Prefix, proof: Proof = False) -> Response:
        """A proven offence. With `proof`: the fact that the founding committee punished it."""
        found = await self._node.evidence.show(prefix.lower())
        if proof:
            committee_id = self._node.at(MAIN_COMMITTEE).get_id()
            return answer(await self._node.proofs.prove(committee_id, "evidence", found.id))
        return answer(found)

    @handles(routes.FILE)
    async def _file(self, prefix: Prefix) -> Response:
        """The evidence as a file, for anybody to check."""
        data = await self._node.evidence.get_file(prefix.lower())
        return give_bytes(data)

    @handles(routes.SUBMIT)
    async def _submit(self, request: Request, order_in: Order = None) -> Response:
        """Submit an evidence file (body: its bytes); responds once it is committed."""
        return answer(await self._node.evidence.submit(await request.body(), order_in))
