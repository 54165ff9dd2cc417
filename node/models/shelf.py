"""The shelf: the models that this node sells, and the lists of models that other sellers publish.

Models come from the owner's OpenAI-compatible servers. Each node publishes its models and prices in
its own log, which its peers replicate. A server's offer is a lease, which expires unless it is
renewed.
"""

from dataclasses import dataclass
from functools import lru_cache

import httpx
import trio
from msgspec.structs import replace

from crdt.directory import DataAddress
from crdt.items import Data
from econode.client.authorities import make_context
from econode.errors import Error
from identity.errors import InvalidBytes
from node.agents.offers.service import check_agent
from node.calls.buyer import Buyer
from node.calls.prepayments import require_tabs
from node.calls.products import Products
from node.calls.seller import CallSeller
from node.home.buyers import parse_buyers
from node.home.config_calls import SERVERS_MAX
from node.machine.beat import await_beat
from node.machine.clock import read_clock_ms
from node.models.schemas import ModelOffer, ModelOfferRequest, ServedModel
from node.models.slots import SlotRules
from node.models.upstream import Server, SoldModel
from node.place import NodeContext
from node.problem import Problem
from node.services.direct_sellers import is_committee_unavailable
from node.services.readers import Readers
from protocols.calls.metering import compute_model_id
from protocols.models.model_list import (
    DETAILS,
    MODELS,
    MODELS_MAX,
    TRAITS,
    WITHDRAWN_MAX,
    ListedModel,
    ModelDetails,
    ModelTraits,
    decode_details,
    decode_models,
    decode_traits,
    encode_details,
    encode_models,
    encode_traits,
)

LEASE_SECONDS = 5.0
WITHDRAWN_MS_MAX = 7 * 86_400_000
"""A model that was withdrawn less than this long ago is expected back."""
CACHED_LISTS_MAX = 1_024
_POLL_SECONDS = 1.0
_CONNECT_SECONDS = 5.0
_KEEP_ALIVE_SECONDS = 2.0
"""How long an idle connection to a model server is kept. Servers keep theirs longer, so a server
never closes a connection just as it is reused.
"""


@dataclass(frozen=True, slots=True)
class ModelListing:
    """A model in one seller's list. Sellers of earlier releases publish no `details`."""

    seller: bytes
    model: ListedModel
    details: ModelDetails | None
    traits: ModelTraits | None = None


class Shelf:
    """Holds the offer of each of the owner's model servers until its lease expires, and publishes
    the offered models. `permanent` has the addresses of the servers listed in config.toml.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._products = node.services[Products]
        self._scout = node.services[Buyer].scout
        self._servers: dict[str, Server] = {}
        self.own: dict[str, SoldModel] = {}
        self.permanent: set[str] = set()
        self._is_leaving = False
        self._listings: dict[str, list[ModelListing]] = {}
        self._listed_at = float("-inf")
        self._readers = node.services[Readers]
        self._listed_for = node.avoided, self._readers.changes
        self._rules = SlotRules(self._is_owner, self._products.find_refusal, self._on_load_change)

    def _is_owner(self, buyer: bytes) -> bool:
        return buyer == self._node.key.public or buyer in self._node.own_machines

    def _on_load_change(self) -> None:
        self._node.services[CallSeller].load_reports.note_change()
        markets = self._node.services[Buyer].markets
        for model in markets.keys() & self._products.models.keys():
            markets[model].lot.unpark_all()  # the owner's requests may be waiting there

    async def run(self) -> None:
        while True:
            await await_beat(_POLL_SECONDS)
            self._update()
            for url, server in list(self._servers.items()):
                if trio.current_time() > server.until and not server.under_way:
                    del self._servers[url]
                    await server.client.aclose()

    async def leave(self) -> None:
        self._is_leaving = True
        self._update()

    def withdraw(self, url: str) -> None:
        if (server := self._servers.get(url)) is not None:
            server.until = 0.0
            self._update()

    def list_warnings(self) -> list[str]:
        """Warn of each server whose offer keeps being renewed without any models. Servers with
        calls under way are skipped, because an `econode serve` that is shutting down also renews an
        empty offer until its calls have ended.
        """
        return [
            f"no model of {url} is offered, for a reason that `econode serve` has printed"
            for url, server in self._servers.items()
            if server.until > server.stocked_until + 2 * LEASE_SECONDS and not server.under_way
            if url not in self.permanent
        ]

    def offer(self, request: ModelOfferRequest, *, is_permanent: bool = False) -> ModelOffer:
        """Make, renew or withdraw the offer of a server. Raises Problem."""
        check_agent(self._node)
        require_tabs(self._node.main, "models can be sold")
        if request.url in self.permanent and not is_permanent:
            detail = f"this node offers the models of {request.url} permanently"
            remedy = "change that offer with --permanent, or end it with --withdraw"
            raise Problem("already-offered", detail, remedy=remedy, status=409)
        buyers = parse_buyers(request.buyers)
        server = self._servers.get(request.url)
        request, problems = self._drop_unofferable(request)
        if server is None:
            if len(self._servers) >= SERVERS_MAX:
                raise _explain_full()
            if problems and not request.models:
                raise problems[0]
            server = self._servers[request.url] = Server(
                request, buyers, _make_client(request.url), rules=self._rules
            )
        server.offer = request
        server.buyers = buyers
        server.until = trio.current_time() + LEASE_SECONDS
        if request.models:
            server.stocked_until = server.until
        self._update()
        counts = (server.under_way, server.done, server.failed, server.tokens_in, server.tokens_out)
        left_out = tuple(
            dict.fromkeys(f"{problem.detail}; {problem.remedy}" for problem in problems)
        )
        return ModelOffer(*counts, server.failure, left_out)

    def _drop_unofferable(
        self, request: ModelOfferRequest
    ) -> tuple[ModelOfferRequest, list[Problem]]:
        """Remove from an offer the models that another of this node's servers already offers, and
        those beyond MODELS_MAX. Returns the reduced offer, and a Problem for each removed model.
        """
        others = {name for name, sold in self.own.items() if sold.server.offer.url != request.url}
        accepted = list[ServedModel]()
        problems = list[Problem]()
        for model in sorted(request.models, key=lambda model: model.name not in self.own):
            if model.name in others:
                detail = f"another server of this node offers {model.name} already"
                remedy = "give it another name with --name, or choose others with --model"
                problems.append(Problem("already-offered", detail, remedy=remedy, status=409))
            elif len(accepted) + len(others) >= MODELS_MAX:
                problems.append(_explain_full())
            else:
                accepted.append(model)
        return replace(request, models=tuple(accepted)), problems

    def _update(self) -> None:
        servers = () if self._is_leaving else self._servers.values()
        leased = (server for server in servers if trio.current_time() < server.until)
        self.own = {
            model.name: SoldModel(server, model)
            for server in leased
            for model in server.offer.models
        }
        self._products.models = {compute_model_id(name): sold for name, sold in self.own.items()}
        listed = self._list_own()
        details = self._list_own_details()
        changes = self._make_update_if_changed(MODELS, encode_models(listed) if listed else None)
        changes += self._make_update_if_changed(
            DETAILS, encode_details(details) if details else None
        )
        traits = tuple(self.get_traits(name) for name in sorted(self.own))
        changes += self._make_update_if_changed(TRAITS, encode_traits(traits) if traits else None)
        if changes:
            self._node.logs.append(changes)
        for server in self._servers.values():
            for slots in server.slots.values():
                slots.total = server.offer.jobs
                slots.assign()  # sharing may have been paused

    def get_traits(self, name: str) -> ModelTraits:
        model = self.own[name].model
        return ModelTraits(name, model.quantization, model.digest, model.abilities)

    def _make_update_if_changed(self, key: DataAddress, value: bytes | None) -> list[Data]:
        me = self._node.key.public
        directory = self._node.logs.directory
        published = directory.get_data(me, *key)
        is_current = value == (None if published is None else published.value)
        if is_current or not directory.has_room(me, key, len(value or b"")):
            return []
        return [Data(*key, value)]

    def _list_own_details(self) -> tuple[ModelDetails, ...]:
        """The details to publish: of the models on offer, and then of those withdrawn recently, so
        that buyers know that these may come back.
        """
        now_ms = read_clock_ms()
        own = sorted(self.own.items())
        published = self._read_details(self._node.key.public).values()
        withdrawn = [
            replace(details, withdrawn_ms=details.withdrawn_ms or now_ms)
            for details in published
            if details.name not in self.own and _was_offered_recently(details, now_ms)
        ]
        withdrawn.sort(key=lambda details: -details.withdrawn_ms)
        offered = [ModelDetails(name, sold.context, sold.per_cached, 0) for name, sold in own]
        return (*offered, *withdrawn[:WITHDRAWN_MAX])

    def _read_details(self, seller: bytes) -> dict[str, ModelDetails]:
        published = self._node.logs.directory.get_data(seller, *DETAILS)
        return {} if published is None else _decode_details(published.value)

    def was_offered_recently(self, name: str) -> bool:
        """Whether this node, or a seller that it may call, has offered the model lately."""
        me = self._node.key.public
        now_ms = read_clock_ms()
        return any(
            _was_offered_recently(details, now_ms) and (seller == me or self._may_ask(seller))
            for seller in self._node.logs.directory.get_authors()
            if (details := self._read_details(seller).get(name)) is not None
        )

    def _may_ask(self, seller: bytes) -> bool:
        return self._scout.allows(seller) and self._readers.allows(seller)

    def list_avoided(self, name: str) -> list[bytes]:
        """The sellers of a model that the owner avoids."""
        return [seller for seller in self._node.avoided if self._offers(seller, name)]

    def list_unlisted(self, name: str) -> list[bytes]:
        """The sellers of a model that would get prompts if they were on the list of readers."""
        authors = filter(self._scout.allows, self._node.logs.directory.get_authors())
        return [x for x in authors if not self._readers.allows(x) and self._offers(x, name)]

    def _offers(self, seller: bytes, name: str) -> bool:
        entry = self._node.logs.directory.get_data(seller, *MODELS)
        names = (name, f"{name}:latest")  # as in Ollama
        return entry is not None and any(x.name in names for x in _decode_models(entry.value))

    def list_unconfirmed(self, name: str) -> list[bytes]:
        """The sellers that withdrew the model lately, and may be unable to list it again.

        With several members, a restarted node writes to its log only once it has heard from some.
        """
        main = self._node.main
        if main.committee.n == 1 or not is_committee_unavailable(main):
            return []
        now_ms = read_clock_ms()
        return [
            seller
            for seller in self._node.logs.directory.get_authors()
            if (details := self._read_details(seller).get(name)) and details.withdrawn_ms
            if _was_offered_recently(details, now_ms) and self._may_ask(seller)
        ]

    def _list_own(self) -> tuple[ListedModel, ...]:
        rates = ((name, sold.rates) for name, sold in sorted(self.own.items()))
        return tuple(ListedModel(name, rate.per_input, rate.per_output) for name, rate in rates)

    def list_others(self, *, afresh: bool = False) -> dict[str, list[ModelListing]]:
        """The listings of the sellers that this node may call, by model, the cheapest first."""
        age = trio.current_time() - self._listed_at
        # On a light node `afresh` always reads the lists again, since it has just fetched new ones.
        fresh_age_max = -1.0 if self._node.main.light else _POLL_SECONDS / 10
        age_max = fresh_age_max if afresh else 10 * _POLL_SECONDS
        decisions = self._node.avoided, self._readers.changes
        if age > age_max or self._listed_for != decisions:
            self._listed_for = decisions
            directory = self._node.logs.directory
            self._listings = {}
            for seller in directory.get_authors():
                models_entry = directory.get_data(seller, *MODELS)
                if models_entry is not None and self._may_ask(seller):
                    details = self._read_details(seller)
                    traits_entry = directory.get_data(seller, *TRAITS)
                    traits = {} if traits_entry is None else _decode_traits(traits_entry.value)
                    for model in _decode_models(models_entry.value):
                        listing = ModelListing(
                            seller, model, details.get(model.name), traits.get(model.name)
                        )
                        self._listings.setdefault(model.name, []).append(listing)
            for listings in self._listings.values():
                listings.sort(
                    key=lambda listing: listing.model.per_input + listing.model.per_output
                )
            self._listed_at = trio.current_time()
        return self._listings


def _was_offered_recently(details: ModelDetails, now_ms: int) -> bool:
    return not details.withdrawn_ms or abs(now_ms - details.withdrawn_ms) < WITHDRAWN_MS_MAX


def _explain_full() -> Problem:
    detail = f"a node sells at most {MODELS_MAX} models of {SERVERS_MAX} servers"
    return Problem("too-many-offers", detail, remedy="choose some with --model", status=409)


def _make_client(url: str) -> httpx.AsyncClient:
    try:
        httpx.URL(url)
        verify = url.startswith("https:") and make_context()
    except (Error, httpx.InvalidURL) as error:
        raise Problem("invalid-request", str(error), where="url") from None
    return httpx.AsyncClient(
        trust_env=False,  # a proxy from the environment would see the API key
        timeout=httpx.Timeout(None, connect=_CONNECT_SECONDS),
        limits=httpx.Limits(max_keepalive_connections=8, keepalive_expiry=_KEEP_ALIVE_SECONDS),
        verify=verify,
    )


@lru_cache(CACHED_LISTS_MAX)
def _decode_models(data: bytes) -> tuple[ListedModel, ...]:
    try:
        return decode_models(data)
    except InvalidBytes:  # a seller's invalid list is ignored
        return ()


@lru_cache(CACHED_LISTS_MAX)
def _decode_details(data: bytes) -> dict[str, ModelDetails]:
    try:
        return {details.name: details for details in decode_details(data)}
    except InvalidBytes:  # a seller's invalid list is ignored
        return {}


@lru_cache(CACHED_LISTS_MAX)
def _decode_traits(data: bytes) -> dict[str, ModelTraits]:
    try:
        return {traits.name: traits for traits in decode_traits(data)}
    except InvalidBytes:  # a seller's invalid list is ignored
        return {}
