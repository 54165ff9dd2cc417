"""Implements the API calls that read one committee's reputation, sellers and account histories.

They are computed from its state, peers' logs and the ledger.

A card is a seller's self-published description: its addresses, its capabilities and a price hint.
"""

from contextlib import AbstractContextManager

import trio
from msgspec.structs import astuple

from crdt.directory import CommitteeStanding, PublishedCard, Query
from crdt.log import compute_root
from crdt.reputation import compute_weight
from identity import schema
from identity.keys import compute_peer_id, parse_peer_id
from node.ledger.views import ViewWatch
from node.pages import cut_page
from node.pbft.driver import read_clock_ms
from node.place import Place
from node.problem import not_found
from node.schemas import views as service
from node.schemas.views import Score
from node.services.direct_scores import DirectScores
from node.services.reputation import Explainer, describe_period
from node.services.stake_facts import StakeFactsReader

ID_CHARS = 64
"""The length of a capability's id in hexadecimal."""


class ViewsService:
    """Answers queries about one committee's reputation scores, sellers and account histories.

    As in `NodeService`, any method may raise `Problem` or be cancelled.
    """

    def __init__(self, place: Place) -> None:
        self._node = place.node
        self._place = place
        self._committee = place.id

    async def reputation(
        self, agent: str | None, limit: int | None = None, cursor: str | None = None
    ) -> service.Reputation:
        """Scores of all sellers or of one, the best first; at most `limit`."""
        await trio.lowlevel.checkpoint()
        state = self._place.chain.state
        all_scores = state.reputation.scores()
        wanted = None if agent is None else parse_peer_id(agent)
        matches = [score for score in all_scores if wanted in (None, score.agent)]
        matches.sort(key=lambda score: (-score.score_ppm, score.agent))
        page, next_cursor = cut_page(
            matches, lambda score: score.agent.hex(), limit or len(matches), cursor
        )
        scores = tuple(
            service.Score(
                peer_id=compute_peer_id(score.agent),
                good=score.good,
                bad=score.bad,
                score_ppm=score.score_ppm,
                banned=state.is_banned(score.agent),
            )
            for score in page
        )
        return service.Reputation(
            snapshot=state.reputation.number,
            root=compute_root([schema.encode(score) for score in all_scores]).hex(),
            scores=scores,
            next=next_cursor,
            direct=() if cursor else self._list_direct_scores(wanted)[:limit],
        )

    def _list_direct_scores(self, wanted: bytes | None) -> tuple[Score, ...]:
        """The scores for direct work of all sellers or of one, the best first."""
        if self._place is not self._node.main:
            return ()
        state = self._place.chain.state
        scores = (
            Score(
                compute_peer_id(key),
                masses.good,
                masses.bad,
                masses.score_ppm(),
                state.is_banned(key),
            )
            for key, masses in self._node.services[DirectScores].list_masses(age_s_max=1.0).items()
            if wanted in (None, key) and self._place.is_account(key)
        )
        return tuple(sorted(scores, key=lambda score: (-score.score_ppm, score.peer_id)))

    async def explain(self, agent: str, snapshots: int) -> service.Explanation:
        """Explain how the seller got its score over the last `snapshots` recomputations of all
        scores. Problem: too-many-receipts.
        """
        key = parse_peer_id(agent)
        await self._node.ledger.flush()
        explainer = Explainer(self._node.ledger, self._committee)
        position, is_from_genesis, periods = await explainer.explain(key, snapshots)
        score = periods[-1].before.score_ppm()
        return service.Explanation(
            peer_id=compute_peer_id(key),
            position=position,
            score_ppm=score,
            weight_ppm=compute_weight(score),
            banned=self._place.chain.state.is_banned(key),
            whole=is_from_genesis,
            periods=tuple(map(describe_period, periods)),
        )

    async def find_cards(
        self,
        capability: str | None,
        score_min: int,
        bond_min: int,
        price_max: int | None,
        limit: int,
        cursor: str | None = None,
    ) -> service.Cards:
        """The valid cards of sellers that offer `capability` (name or id) and pass every filter."""
        await trio.lowlevel.checkpoint()
        id_, name = _parse_capability(capability)
        query = Query(id_, name, score_min, bond_min, price_max)
        matches = self._node.logs.directory.find(read_clock_ms(), query, self._get_standing)
        page, next_cursor = cut_page(matches, lambda match: match[0].agent.hex(), limit, cursor)
        cards = tuple(self._describe_card(offer, standing) for offer, standing in page)
        return service.Cards(cards=cards, found=len(matches), next=next_cursor)

    async def card(self, agent: str) -> service.Card:
        """A seller's card, even if it has expired or the seller forked its log. Problem:
        not-found.
        """
        await trio.lowlevel.checkpoint()
        key = parse_peer_id(agent)
        offer = self._node.logs.directory.get_offer(key)
        if offer is None:
            raise not_found(
                "agent card",
                agent,
                "`econode directory find` shows all nodes that have published offers",
            )
        return self._describe_card(offer, self._get_standing(key))

    async def stake_facts(self, account: str, limit: int, cursor: str | None) -> service.StakeFacts:
        """Facts about an account with their proofs, newest first."""
        key = parse_peer_id(account)
        await self._node.ledger.flush()
        return await StakeFactsReader(self._node.ledger, self._committee).read(key, limit, cursor)

    async def read_document(self) -> tuple[int, bytes]:
        """A log position, and a Yjs v1 update with the balances, reputation and tasks as of it."""
        return await self._place.views.read()

    def watch_document(self) -> AbstractContextManager[ViewWatch]:
        """Subscribe to the Yjs document of the views: a snapshot first, then its updates."""
        return self._place.views.watch()

    def _get_standing(self, agent: bytes) -> CommitteeStanding:
        state = self._place.chain.state
        score_ppm = state.reputation.score_ppm(agent)
        bond = state.get_standing_bond(agent)
        return CommitteeStanding(score_ppm, bond, state.is_banned(agent))

    def _describe_card(self, offer: PublishedCard, standing: CommitteeStanding) -> service.Card:
        directory = self._node.logs.directory
        card = offer.card
        is_valid = directory.is_good(offer, read_clock_ms())
        invalid_state: service.CardState = (
            "frozen" if directory.is_frozen(offer.agent) else "expired"
        )
        entry = self._node.logs.replica.get_hash(offer.agent, offer.position) or b""
        agent = self._place.chain.state.books.agents.get(offer.agent)
        resources = agent.resources if agent else None
        direct = self._node.services[DirectScores].list_masses().get(offer.agent)
        return service.Card(
            peer_id=compute_peer_id(offer.agent),
            state="good" if is_valid else invalid_state,
            score_ppm=standing.score_ppm,
            bonded=standing.bonded,
            price_hint=card.price_hint,
            expires_ms=card.expires_ms,
            addresses=card.addresses,
            capabilities=tuple(
                service.CardCapability(
                    id=capability.id.hex(), name=capability.name, version=capability.version
                )
                for capability in card.capabilities
            ),
            position=offer.position,
            entry=entry.hex(),
            resources=service.Machine(*astuple(resources)) if resources else None,
            direct_score_ppm=direct.score_ppm() if direct else None,
        )


def _parse_capability(text: str | None) -> tuple[bytes | None, str | None]:
    """Interpret `text` as a capability's id (64 hex digits) or else its name; returns (id,
    name).
    """
    if text is not None and len(text) == ID_CHARS and set(text) <= set("0123456789abcdef"):
        return bytes.fromhex(text), None
    return None, text
