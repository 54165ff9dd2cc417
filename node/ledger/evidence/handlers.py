"""HTTP handlers of the local API for evidence: proofs that a node or a committee signed
contradictory statements."""

from typing import Annotated

from fastapi import Query, Request, Response

from node.api.bodies import answer, give_bytes
from node.api.checks import COMMITTEE_CHARS_MAX, Cursor, Prefix, Proof
from node.api.handlers.base import Handlers, handles
from node.ledger.evidence import routes
from node.ledger.evidence.schemas import CASES_PER_PAGE_MAX
from protocols.genesis import MAIN_COMMITTEE

Order = Annotated[
    str | None,
    Query(
        min_length=1,
        max_length=COMMITTEE_CHARS_MAX,
        description="The committee that should apply the penalty.",
    ),
]


class EvidenceHandlers(Handlers):
    """Handles the API requests that list, show, download and submit proofs that a node or a
    committee signed contradictory statements."""

    @handles(routes.LIST)
    async def _list(
        self,
        limit: Annotated[int, Query(ge=1, le=CASES_PER_PAGE_MAX)] = 100,
        cursor: Cursor = None,
    ) -> Response:
        """List the proven cases, newest first, in which a node or a committee signed contradictory
        statements, as far as this node knows them."""
        return answer(await self._node.evidence.recent(limit, cursor))

    @handles(routes.SHOW)
    async def _show(self, prefix: Prefix, proof: Proof = False) -> Response:
        """Get one proven case in which a node or a committee signed contradictory statements.

        With `proof`, get a proof that the founding committee punished it.
        """
        case = await self._node.evidence.show(prefix.lower())
        if proof:
            committee_id = self._node.at(MAIN_COMMITTEE).get_id()
            return answer(await self._node.proofs.prove(committee_id, "evidence", case.id))
        return answer(case)

    @handles(routes.FILE)
    async def _file(self, prefix: Prefix) -> Response:
        """Download the proof that a node or a committee signed contradictory statements, as a file
        that anybody can verify."""
        data = await self._node.evidence.get_file(prefix.lower())
        return give_bytes(data)

    @handles(routes.SUBMIT)
    async def _submit(self, request: Request, order_in: Order = None) -> Response:
        """Submit a file that proves that a node or a committee signed contradictory statements.

        The body is the file's bytes. Responds once the evidence is committed.
        """
        return answer(await self._node.evidence.submit(await request.body(), order_in))
