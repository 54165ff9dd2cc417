"""Routes of the local API that ask for the views of a committee's log."""

from typing import Annotated

from fastapi import Query, Response

from node.api.bodies import answer
from node.api.checks import Amount, CommitteeName, Cursor, Name, PeerId, Proof, check_peer, invalid
from node.api.feeds import feed_views
from node.api.handlers.base import Handlers, handles
from node.routes import core as routes
from node.schemas.views import CARDS_PER_PAGE_MAX, SNAPSHOTS_EXPLAINED_MAX
from protocols.genesis import MAIN_COMMITTEE

SCORES_MAX = 10_000
_Snapshots = Annotated[int, Query(ge=1, le=SNAPSHOTS_EXPLAINED_MAX)]


class ViewHandlers(Handlers):
    """Handles this module's routes."""

    @handles(routes.REPUTATION)
    async def _reputation(
        self,
        agent: PeerId | None = None,
        limit: Annotated[int, Query(ge=1, le=SCORES_MAX)] = SCORES_MAX,
        cursor: Cursor = None,
        proof: Proof = False,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Get reputation scores, best first: of all agents, of one, or of the top `limit`. With
        `proof`: one agent's score in the latest certified state."""
        if agent is not None:
            check_peer("agent", agent)
        if proof:
            if agent is None:
                raise invalid("agent", "given with proof")
            committee_id = self._node.at(committee).get_id()
            return answer(await self._node.proofs.prove(committee_id, "reputation", agent))
        return answer(await self._node.at(committee).views.reputation(agent, limit, cursor))

    @handles(routes.EXPLAIN_REPUTATION)
    async def _explain(
        self,
        agent: PeerId,
        snapshots: _Snapshots = 10,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Explain an agent's score, receipt by receipt, over the latest snapshots."""
        check_peer("agent", agent)
        return answer(await self._node.at(committee).views.explain(agent, snapshots))

    @handles(routes.FIND_CARDS)
    async def _find_cards(
        self,
        capability: Name | None = None,
        score_min: Amount = 0,
        bond_min: Amount = 0,
        price_max: Amount | None = None,
        limit: Annotated[int, Query(ge=1, le=CARDS_PER_PAGE_MAX)] = 100,
        cursor: Cursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Find valid agent cards that match every filter, best score first. `capability` is a name
        or an id."""
        views = self._node.at(committee).views
        wanted = (capability, score_min, bond_min, price_max)
        return answer(await views.find_cards(*wanted, limit, cursor))

    @handles(routes.CARD)
    async def _card(self, agent: PeerId, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Get an agent's latest card, even if it has expired or its author is frozen."""
        check_peer("agent", agent)
        return answer(await self._node.at(committee).views.card(agent))

    @handles(routes.WATCH_VIEWS)
    async def _watch_views(self, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Stream updates of the views' Yjs document as Server-Sent Events: event `views`, data =
        ViewsUpdate."""
        return self._open_stream(feed_views(self._node.at(committee).views))
