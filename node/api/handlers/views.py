"""HTTP handlers of the local API for data computed from the logs: reputation scores, and the cards
in which nodes advertise the work that they offer."""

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
    """Handles the API requests that read reputation scores, find nodes by the work that they offer,
    and stream changes to the state computed from the logs."""

    @handles(routes.REPUTATION)
    async def _reputation(
        self,
        agent: PeerId | None = None,
        limit: Annotated[int, Query(ge=1, le=SCORES_MAX)] = SCORES_MAX,
        cursor: Cursor = None,
        proof: Proof = False,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Get the reputation scores of agents (nodes that run tasks), best first: of all, of one,
        or of the top `limit`.

        With `proof`, get a proof of one agent's score in the latest certified state.
        """
        if agent is not None:
            check_peer("agent", agent)
        if proof:
            if agent is None:
                raise invalid(
                    "agent",
                    "given with proof: a proof covers the reputation of one node, which `agent`"
                    " names",
                )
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
        """Explain the reputation score of an agent (a node that runs tasks), by showing how each of
        its recently graded tasks contributed.

        The explanation goes receipt by receipt, over the latest `snapshots` snapshots of the
        scores.
        """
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
        """Search the cards in which nodes advertise the work that they offer. Returns the valid
        cards that match every filter, best reputation first.

        `capability` is the name or the id of a kind of task.
        """
        views = self._node.at(committee).views
        filters = (capability, score_min, bond_min, price_max)
        return answer(await views.find_cards(*filters, limit, cursor))

    @handles(routes.CARD)
    async def _card(self, agent: PeerId, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Get the latest card in which a node advertises the work that it offers.

        The card is returned even if it has expired, or its author is frozen for forking its log.
        """
        check_peer("agent", agent)
        return answer(await self._node.at(committee).views.card(agent))

    @handles(routes.WATCH_VIEWS)
    async def _watch_views(self, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Stream changes to the state computed from the logs, such as balances, reputation and
        tasks, as Server-Sent Events that update a Yjs (CRDT) document.

        Each event is named `views` and holds a `ViewsUpdate`.
        """
        return self._open_stream(feed_views(self._node.at(committee).views))
