"""The models that this node sells, and those that other agents publish."""

from dataclasses import dataclass
from functools import lru_cache

import httpx
import trio

from crdt.items import Data
from econode.client.authorities import make_context
from econode.errors import Error
from identity.errors import InvalidBytes
from node.features.calls.buyer import Buyer
from node.features.calls.prepayments import require_tabs
from node.features.calls.wares import Wares
from node.features.models.schemas import ModelOffer, ModelOfferRequest
from node.features.models.upstream import Server, SoldModel
from node.features.offers.service import check_agent
from node.home.buyers import read_buyers
from node.machine.beat import await_beat
from node.place import NodeContext
from node.problem import Problem
from protocols.calls.metering import compute_model_id
from protocols.calls.model_list import MODELS, MODELS_MAX, ListedModel, decode_models, encode_models

LEASE_SECONDS = 5.0
SERVERS_MAX = 16
LISTS_KEPT_MAX = 1_024
_LOOK_SECONDS, _CONNECT_SECONDS = 1.0, 5.0
_KEEP_ALIVE_SECONDS = 2.0
"""Shorter than model servers keep an idle connection: none closes one that is being reused."""


@dataclass(frozen=True, slots=True)
class Listing:
    """A model in one agent's list."""

    seller: bytes
    model: ListedModel


class Shelf:
    """Keeps each offer while `econode serve` renews it. A server's key stays in memory."""

    def __init__(self, node: NodeContext) -> None:
        self._node, self._wares = node, node.services[Wares]
        self._scout = node.services[Buyer].scout
        self._servers: dict[str, Server] = {}
        self.own: dict[str, SoldModel] = {}
        self._listings: dict[str, list[Listing]] = {}
        self._listed_at = float("-inf")

    async def run(self) -> None:
        while True:
            await await_beat(_LOOK_SECONDS)
            self._update()
            for url, server in list(self._servers.items()):
                if trio.current_time() > server.until and not server.under_way:
                    del self._servers[url]
                    await server.client.aclose()

    async def leave(self) -> None:
        for server in self._servers.values():
            server.until = 0.0
        self._update()

    def list_warnings(self) -> list[str]:
        """A `serve` that ends renews its lease without models, too, but only while calls run."""
        return [
            f"no model of {url} is offered, for a reason that `econode serve` has printed"
            for url, server in self._servers.items()
            if server.until > server.stocked_until + 2 * LEASE_SECONDS and not server.under_way
        ]

    def offer(self, wanted: ModelOfferRequest) -> ModelOffer:
        """Make, renew or withdraw the offer of a server. Raises Problem."""
        check_agent(self._node)
        require_tabs(self._node.main, "models can be sold")
        buyers, names = read_buyers(wanted.buyers), {model.name for model in wanted.models}
        others = {name for name, sold in self.own.items() if sold.server.offer.url != wanted.url}
        if taken := sorted(names & others):
            detail = f"another server of this node offers {taken[0]} already"
            remedy = "give it another name with --name, or choose others with --model"
            raise Problem("already-offered", detail, remedy=remedy, status=409)
        server = self._servers.get(wanted.url)
        is_full = server is None and len(self._servers) >= SERVERS_MAX
        if is_full or len(names | others) > MODELS_MAX:
            detail = f"a node sells at most {MODELS_MAX} models of {SERVERS_MAX} servers"
            raise Problem("too-many-offers", detail, remedy="choose some with --model", status=409)
        if server is None:
            server = self._servers[wanted.url] = Server(wanted, buyers, _make_client(wanted.url))
        server.offer, server.buyers, server.turns.total_tokens = wanted, buyers, wanted.jobs
        server.until = trio.current_time() + LEASE_SECONDS
        server.stocked_until = server.until if wanted.models else server.stocked_until
        self._update()
        counts = (server.under_way, server.done, server.failed, server.tokens_in, server.tokens_out)
        return ModelOffer(*counts, server.failure)

    def _update(self) -> None:
        lent = (each for each in self._servers.values() if trio.current_time() < each.until)
        self.own = {x.name: SoldModel(server, x) for server in lent for x in server.offer.models}
        self._wares.models = {compute_model_id(name): sold for name, sold in self.own.items()}
        me, logs, listed = self._node.key.public, self._node.logs, self._list_own()
        known, wanted = (
            logs.directory.get_data(me, *MODELS),
            encode_models(listed) if listed else None,
        )
        is_current = wanted == (None if known is None else known.value)
        if not is_current and logs.directory.has_room(me, MODELS, len(wanted or b"")):
            logs.append([Data(*MODELS, wanted)])

    def _list_own(self) -> tuple[ListedModel, ...]:
        rates = ((name, sold.rates) for name, sold in sorted(self.own.items()))
        return tuple(ListedModel(name, each.per_input, each.per_output) for name, each in rates)

    def list_others(self, *, afresh: bool = False) -> dict[str, list[Listing]]:
        """The listings of the agents that this node may call, by model, the cheapest first."""
        age = trio.current_time() - self._listed_at
        soon = -1.0 if self._node.main.light else _LOOK_SECONDS / 10  # it has just fetched them
        if age > (soon if afresh else 10 * _LOOK_SECONDS):
            directory, self._listings = self._node.logs.directory, {}
            for seller in directory.get_authors():
                told = directory.get_data(seller, *MODELS)
                if told is not None and self._scout.allows(seller):
                    for model in _decode(told.value):
                        self._listings.setdefault(model.name, []).append(Listing(seller, model))
            for listings in self._listings.values():
                listings.sort(key=lambda each: each.model.per_input + each.model.per_output)
            self._listed_at = trio.current_time()
        return self._listings


def _make_client(url: str) -> httpx.AsyncClient:
    try:
        httpx.URL(url)
        verify = url.startswith("https:") and make_context()
    except (Error, httpx.InvalidURL) as error:
        raise Problem("invalid-request", str(error), where="url") from None
    return httpx.AsyncClient(
        trust_env=False,  # a proxy variable must not carry the key away
        timeout=httpx.Timeout(None, connect=_CONNECT_SECONDS),
        limits=httpx.Limits(max_keepalive_connections=8, keepalive_expiry=_KEEP_ALIVE_SECONDS),
        verify=verify,
    )


@lru_cache(LISTS_KEPT_MAX)
def _decode(data: bytes) -> tuple[ListedModel, ...]:
    try:
        return decode_models(data)
    except InvalidBytes:  # its author's affair
        return ()
