"""Looks up task prices, trading halts, signs of collusion and other unusual behaviour in one
committee, on behalf of the HTTP API."""

import contextlib

import trio
from msgspec.structs import replace

from crdt.facts import MarketHalted, PricePosted, TaskTerms, decode_fact
from identity.keys import compute_peer_id
from node.agents.supply import RECENT_MAX, read_supply
from node.extras.market import schemas
from node.extras.market.anomalies import AnomalyDesk
from node.extras.market.anomaly_rules import RULES
from node.extras.market.anomaly_schemas import Anomalies, AnomalyFound
from node.ledger.rows import ExecutedBatch
from node.place import Place
from node.problem import Problem, not_found
from node.services.direct_prices import PriceLister
from node.services.fact_pages import read_fact_page
from node.tasks.capability_names import choose_capability, list_names
from protocols.auction.screening import ScreenFinding, Screening
from protocols.extras.anomalies.watch import Anomaly
from protocols.ledger.market_model import Market
from protocols.tasks.quotes import RequestedTerms, make_quote
from protocols.tasks.task_plan import find_check_fee

BATCHES_PER_PAGE = 64
BYTES_PER_PAGE = 8 * 1024 * 1024
PREFIX_MIN = 4


class MarketService:
    """Looks up task prices, trading halts, signs of collusion and other unusual behaviour in one
    committee, on behalf of the HTTP API.

    NodeService's conventions apply. `capability` is a name or an id; methods that take one raise
    the problems `not-found` and `ambiguous`.
    """

    def __init__(self, place: Place, desk: AnomalyDesk) -> None:
        self._place = place
        self._node = place.node
        self._desk = desk

    async def prices(self) -> schemas.MarketPrices:
        await trio.lowlevel.checkpoint()
        state = self._place.chain.state
        names = list_names(self._place.chain.state)
        markets = {market.capability: market for market in state.markets()}
        agents = dict.fromkeys(names, 0)
        for _, offered in state.offers():
            for item in offered:
                agents[item.id] += 1
        found = [
            await self._add_asks(
                id_, _describe_price(id_, names.get(id_), markets.get(id_), agents.get(id_, 0))
            )
            for id_ in {**names, **markets}
        ]
        found.sort(key=lambda each: (each.name or "", each.capability))
        is_main = self._place is self._node.main
        listers = self._node.services.list_of(PriceLister) if is_main else ()
        direct = tuple(price for lister in listers for price in lister.list_prices())
        return schemas.MarketPrices(state.time_ms, tuple(found), direct=direct)

    async def _add_asks(self, id_: bytes, price: schemas.MarketPrice) -> schemas.MarketPrice:
        node = self._node
        place = self._place
        recent = await node.ledger.read_prices(place.id, id_, RECENT_MAX)
        state = place.chain.state
        try:
            way = choose_capability(state, id_.hex()).verification
        except Problem:  # nobody offers it any more
            return replace(price, recent=tuple(recent))
        supply = read_supply(state, node.logs.directory, b"", id_, way)
        quote = make_quote(state, supply, RequestedTerms(1, TaskTerms(verification=way)))
        fee = find_check_fee(state.parameters, quote.terms, quote.budget)
        return replace(price, asks=quote.asks, recent=tuple(recent), check_fee=fee)

    async def price_history(
        self, capability: str, limit: int, cursor: str | None = None
    ) -> schemas.PriceHistory:
        id_ = self._find_capability(capability)
        rows, following = await read_fact_page(
            self._place, limit, cursor, kind="price_posted", about=id_, newest_first=True
        )
        points = []
        for row in rows:
            fact = decode_fact(row.data)
            assert isinstance(fact, PricePosted)
            points.append(
                schemas.PricePoint(
                    position=row.position,
                    time_ms=row.time_ms,
                    price=fact.price,
                    former=fact.former,
                    agreements=fact.agreements,
                    capacity=fact.capacity,
                    utilisation_ppm=fact.utilisation_ppm,
                    intervals=fact.intervals,
                )
            )
        return schemas.PriceHistory(
            capability=id_.hex(),
            name=list_names(self._place.chain.state).get(id_),
            points=tuple(points),
            next=following,
        )

    async def halts(
        self, capability: str | None, limit: int, cursor: str | None = None
    ) -> schemas.MarketHalts:
        id_ = None if capability is None else self._find_capability(capability)
        rows, following = await read_fact_page(
            self._place, limit, cursor, kind="market_halted", about=id_, newest_first=True
        )
        names = list_names(self._place.chain.state)
        now_ms = self._place.chain.state.time_ms
        halts = []
        for row in rows:
            fact = decode_fact(row.data)
            assert isinstance(fact, MarketHalted)
            halts.append(
                schemas.MarketHalt(
                    capability=fact.capability.hex(),
                    name=names.get(fact.capability),
                    position=row.position,
                    time_ms=row.time_ms,
                    price=fact.price,
                    mean=fact.total // max(1, fact.awards),
                    awards=fact.awards,
                    since_ms=fact.since_ms,
                    deadline_ms=fact.deadline_ms,
                    is_over=now_ms >= fact.deadline_ms,
                )
            )
        return schemas.MarketHalts(halts=tuple(halts), next=following)

    async def screens(self, positions: int, *, everything: bool) -> schemas.Screened:
        """Test the newest `positions` log entries for signs of collusion.

        With `everything`, results that are not suspicious are returned too.
        """
        await self._node.ledger.flush()
        last = self._place.chain.get_position()
        first = position = max(0, last - positions + 1)
        screening = Screening()
        while position <= last:
            batches = await self._node.ledger.read_batches(
                self._place.id, position, count_max=BATCHES_PER_PAGE, bytes_max=BYTES_PER_PAGE
            )
            batches = [batch for batch in batches if batch.position <= last]
            if not batches:
                break
            await trio.to_thread.run_sync(_screen, screening, batches)
            position = batches[-1].position + 1
        found = await trio.to_thread.run_sync(
            lambda: screening.list_evidence(only_suspicious=not everything)
        )
        names = list_names(self._place.chain.state)
        return schemas.Screened(
            first=first,
            last=last,
            evidence=tuple(self._describe(each, names) for each in found),
        )

    async def anomalies(self) -> Anomalies:
        """Scan the log now, and return the anomalies together with the signs of collusion."""
        desk = self._desk
        await desk.look()
        names = list_names(self._place.chain.state)
        found = [_describe_anomaly(each, names) for each in desk.anomalies]
        found += [_describe_screened(self._describe(each, names)) for each in desk.evidence]
        return Anomalies(
            first=desk.first, last=desk.last, skipped=desk.skipped, anomalies=tuple(found)
        )

    def _describe(self, found: ScreenFinding, names: dict[bytes, str]) -> schemas.ScreenEvidence:
        about = None
        if found.about is not None:
            is_account = self._place.chain.state.stake.has(found.about)
            about = names.get(found.about, found.about.hex())
            about = compute_peer_id(found.about) if is_account else about
        return schemas.ScreenEvidence(
            screen=found.screen,
            parties=tuple(map(compute_peer_id, found.parties)),
            about=about,
            suspicious=found.suspicious,
            numbers=found.numbers,
        )

    def _find_capability(self, named: str) -> bytes:
        """Resolve a capability's name, or a prefix of its id, to the id. Raises Problem."""
        with contextlib.suppress(Problem):
            return choose_capability(self._place.chain.state, named).id
        names = list_names(self._place.chain.state)
        known = {market.capability: "" for market in self._place.chain.state.markets()} | names
        found = [id_ for id_, name in known.items() if name == named]
        if not found and len(named) >= PREFIX_MIN:
            found = [id_ for id_ in known if id_.hex().startswith(named.lower())]
        if not found:
            raise not_found("capability", named, "`econode market prices` shows all capabilities")
        if len(found) > 1:
            raise Problem(
                "ambiguous",
                f"several capabilities are named {named!r}, so the name does not identify one kind"
                " of task",
                remedy="give its id",
            )
        return found[0]


def _describe_anomaly(found: Anomaly, names: dict[bytes, str]) -> AnomalyFound:
    capability = found.about
    return AnomalyFound(
        kind=found.kind,
        subjects=(compute_peer_id(found.subject),) if found.subject else (),
        capability=None if capability is None else names.get(capability, capability.hex()),
        unit=found.unit,
        observed=found.observed,
        low=found.low,
        high=found.high,
        count=found.count,
        since_ms=found.since_ms,
        numbers={},
        rule=RULES[found.kind].what,
    )


def _describe_screened(found: schemas.ScreenEvidence) -> AnomalyFound:
    return AnomalyFound(
        kind=found.screen,
        subjects=found.parties,
        capability=found.about,
        unit=None,
        observed=None,
        low=None,
        high=None,
        count=None,
        since_ms=None,
        numbers=found.numbers,
        rule=RULES[found.screen].what,
    )


def _screen(screening: Screening, batches: list[ExecutedBatch]) -> None:
    for batch in batches:
        for item in batch.entry.items:
            screening.apply(decode_fact(item), batch.entry.header.time_ms)


def _describe_price(
    id_: bytes, name: str | None, market: Market | None, agents: int
) -> schemas.MarketPrice:
    buckets = () if market is None else market.buckets
    awards = sum(bucket.awards for bucket in buckets)
    return schemas.MarketPrice(
        capability=id_.hex(),
        name=name,
        price=None if market is None else market.price,
        mean=sum(bucket.total for bucket in buckets) // awards if awards else None,
        awards=awards,
        agents=agents,
        halted_until_ms=None if market is None else market.halted_until_ms,
    )
