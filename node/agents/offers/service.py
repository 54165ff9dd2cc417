"""Manages the offers that local programs make, through this node's HTTP API, to run tasks for the
network."""

from collections.abc import Sequence
from dataclasses import replace

import msgspec
import trio

from econode.agents.pricing import BY_PROGRAM
from node.agents.blocked import USUAL_ANSWER_MS, explain_block
from node.agents.capabilities import LEASE_SECONDS, Loan, SoldCapabilities
from node.agents.offers import schemas
from node.agents.samples import Samples
from node.agents.trials import Trials
from node.agents.work.health import find_silence
from node.agents.work.limits import read_limits
from node.grants.makers import check_maker
from node.grants.purse import ASKER
from node.home.buyers import parse_buyers
from node.home.capability import (
    HostedFileCommand,
    InvalidCapability,
    check_answers,
    check_tolerance,
    make_spec,
)
from node.home.config import CapabilityConfig
from node.home.own_strategies import choose_strategy
from node.machine.local_time import tell_clock
from node.monitoring.penalties import Penalties
from node.place import NodeContext, Place
from node.problem import Problem, not_found
from node.services.direct_sellers import may_sell_directly
from node.services.orders import order, require_rules
from protocols.agents.answering import select_offerable
from protocols.agents.plan_offer import make_offer
from protocols.agents.samples import SampleDigests
from protocols.ledger.checking import WAYS
from protocols.ledger.named_rules import SINCE
from protocols.ledger.operations.operation import CAPABILITIES_MAX
from protocols.ledger.seller_model import Strike
from protocols.ledger.task_rules.strikes import STRIKE_MS
from protocols.tasks.task_plan import list_bidders


class OfferService:
    """Makes, renews, lists and withdraws the offers of local programs to run tasks for the network.
    It also restores an offer that was withdrawn because of a wrong result.

    A `Loan` is the record of one such offer. NodeService's conventions apply.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._offers = node.services[SoldCapabilities]
        self._lock = trio.Lock()
        self._limits = read_limits(node.config)
        self._creator_tokens: dict[str, int] = {}
        """For each offer, by its name, the id of the API token that made it. Offers that the owner
        made are not listed.
        """

    async def lend(self, wanted: schemas.OfferRequest) -> schemas.Offer:
        """Make or renew an offer. Returns before a committee has recorded it.

        Problems: agent-disabled, banned, bond-too-small, already-offered, too-many-offers,
        invalid-answers, invalid-buyers, invalid-option, invalid-tolerance, no-judge, no-service,
        results-differ.
        """
        check_agent(self._node)
        loans = self._offers.loans
        name = wanted.name
        if name in loans and self._offers.is_running(loans[name]):
            check_maker(self._creator_tokens.get(name), f"the offer {name}")
        self._check_answers(wanted)
        if wanted.strategy == BY_PROGRAM and wanted.per_second:
            detail = f"with a price function, expected no price by time, got {wanted.per_second:g}"
            raise Problem("invalid-option", detail, where="per_second", remedy="leave one out")
        way = "votes" if wanted.answers else wanted.verification
        if wanted.tolerance is not None:
            self._check_tolerance(wanted, way)
            way = "judged"
        if way is None:
            await self._node.main.refresh_market()
        entry = _make_config_entry(
            wanted, way or self._choose_verification(wanted, loans.get(name))
        )
        if name in loans and loans[name].item == entry:
            await trio.lowlevel.checkpoint()
        else:
            async with self._lock:
                await self._check_new_offer(entry, loans.get(name))
        limits = replace(self._limits, **msgspec.to_builtins(wanted.limits or {}))
        loan = self._offers.lend(entry, wanted.jobs, limits)
        self._creator_tokens = {
            other: token_id
            for other, token_id in self._creator_tokens.items()
            if other in loans and other != name
        }
        if asker := ASKER.get():
            self._creator_tokens[name] = asker.grant.id
        if wanted.sample is not None and WAYS[entry.verification].reruns:
            digests = map(bytes.fromhex, (wanted.sample.input, wanted.sample.output))
            loan.sample = SampleDigests(loan.spec.id, *digests)
        if difference := self._node.services[Trials].get_difference(loan.spec.id):
            raise _results_differ(difference)
        return self._describe(loan)

    async def reoffer(self, name: str, risk_bond: bool) -> schemas.Reoffered:
        """Offer a capability again in spite of its strikes (wrong results). Problems: not-found,
        bond-at-risk, results-differ, cannot-run, and those of `check_agent`."""
        check_agent(self._node)
        strikes = [
            (place, strike)
            for place, strike in self._list_strikes()
            if self._offers.get_name(strike.capability) == name
        ]
        if not strikes:
            remedy = "`econode status` shows the strikes; a served program must be running"
            raise not_found("capability with a strike", name, remedy)
        until = tell_clock(max(strike.time_ms for _, strike in strikes) + STRIKE_MS)
        warning = (
            f"if {name} is outvoted again before {until}, this account loses its whole bond and "
            "its seat, and is banned"
        )
        if not risk_bond:
            remedy = f"nothing was offered; to take that risk: econode reoffer {name} --risk-bond"
            raise Problem("bond-at-risk", warning, remedy=remedy, status=409)
        ids = {strike.capability for _, strike in strikes}
        for id_ in ids:
            await self._check_corrected(id_)
        for place, strike in strikes:
            offerable = select_offerable(place.chain.state, self._offers.list_offered())
            offer = make_offer(
                place.chain.state, offerable, (), self._offers.resources, self._offers.buyers
            )
            await order(place, msgspec.structs.replace(offer, again=(strike.capability,)))
        return schemas.Reoffered(name, tuple(place.name for place, _ in strikes), warning)

    def _list_strikes(self) -> Sequence[tuple[Place, Strike]]:
        return [
            (place, strike)
            for place in self._node.places.values()
            for strike in place.chain.state.list_strikes(self._node.key.public)
            if strike.renewed_ms is None
        ]

    async def _check_corrected(self, capability: bytes) -> None:
        trials = self._node.services[Trials]
        if difference := trials.get_difference(capability) or await trials.find_difference(
            capability
        ):
            raise _results_differ(difference)
        if all(offered.id != capability for offered in self._offers.list_offered()):
            obstacle = self._node.executor.health.get_obstacle(capability) or "it is not ready"
            detail = f"capability {self._offers.get_name(capability)} cannot run now: {obstacle}"
            raise Problem("cannot-run", detail, remedy="try again once it runs", status=409)

    def _find_obstacle(self, capability: bytes) -> str:
        for place, strike in self._list_strikes():
            if strike.capability == capability:
                return place.services[Penalties].explain_strike(strike)
        return self._node.executor.health.get_obstacle(capability)

    def _find_block(self) -> str:
        me = self._node.key.public
        blocks = (
            explain_block(place.chain.state.books, me, place.estimate_agreed_ms() - USUAL_ANSWER_MS)
            for place in self._node.places.values()
        )
        return next(filter(None, blocks), "")

    async def list(self) -> tuple[schemas.Offer, ...]:
        await trio.lowlevel.checkpoint()
        return tuple(map(self._describe, self._offers.loans.values()))

    async def withdraw(self, name: str) -> schemas.Offer:
        """Stop taking new tasks for the offer `name`, and return its state.

        Problem: not-found. That is also raised once a withdrawn offer has finished all its tasks.
        """
        await trio.lowlevel.checkpoint()
        loan = self._offers.loans.get(name)
        if loan is None:
            raise not_found("offer", name, "`econode serve` offers one while it runs")
        check_maker(self._creator_tokens.get(name), f"the offer {name}")
        self._offers.withdraw(loan)
        return self._describe(loan)

    def _check_answers(self, request: schemas.OfferRequest) -> None:
        way = request.verification or ("votes" if request.answers else "exact")
        try:
            check_answers(request.name, way, request.answers)
        except InvalidCapability as error:
            remedy = "see `econode serve --help`"
            raise Problem("invalid-answers", str(error), where="answers", remedy=remedy) from None
        if way == "votes":
            newest = max(self._node.places.values(), key=lambda place: place.committee.semantics)
            require_rules(newest, SINCE.voted_results, "agents may vote on results")

    def _check_tolerance(self, request: schemas.OfferRequest, way: str | None) -> None:
        try:
            check_tolerance(request.name, way, request.tolerance)
        except InvalidCapability as error:
            remedy = "leave out the verification and the answers, or the tolerance"
            raise Problem(
                "invalid-tolerance", str(error), where="tolerance", remedy=remedy
            ) from None
        newest = max(self._node.places.values(), key=lambda place: place.committee.semantics)
        require_rules(newest, SINCE.tolerances, "a capability may have a tolerance")

    def _choose_verification(
        self, request: schemas.OfferRequest, existing: Loan | None
    ) -> schemas.Verification:
        """Choose the default verification: `exact` if other sellers offer the capability that way,
        and so can repeat its runs; otherwise `accepted`."""
        if (
            existing is not None
            and _make_config_entry(request, existing.spec.verification) == existing.item
        ):
            return existing.spec.verification
        id_ = make_spec(_make_config_entry(request, "exact")).id
        me = self._node.key.public
        is_common = any(
            list_bidders(place.chain.state, id_, me) for place in self._node.places.values()
        )
        return "exact" if is_common else "accepted"

    async def _check_new_offer(self, entry: CapabilityConfig, existing: Loan | None) -> None:
        if WAYS[entry.verification].is_scored and entry.judge is None and entry.tolerance is None:
            raise Problem(
                "no-judge",
                f"capability {entry.name}: judged verification needs a judge to score other agents'"
                " results",
                where="judges",
                remedy="give a judge, or let the requester decide what a result is worth: accepted",
            )
        configured = {(offered.name, offered.version) for offered in self._node.config.capability}
        if (entry.name, entry.version) in configured:
            raise _already_offered(entry, "config.toml offers it", "remove it there, or choose")
        if existing is not None and await self._is_served_elsewhere(entry, existing):
            raise _already_offered(
                entry, "another program offers it", "stop that program, or choose"
            )
        if existing is None and len(self._offers.costs) >= CAPABILITIES_MAX:
            raise Problem(
                "too-many-offers",
                f"an agent offers at most {CAPABILITIES_MAX} capabilities (kinds of task)",
                remedy="withdraw another one first",
                status=409,
            )
        connect_error = await find_silence(str(entry.target))
        replaced = None if existing is None else existing.spec.id
        buyer_count = sum(len(keys) for id_, keys in self._offers.buyers.items() if id_ != replaced)
        parse_buyers(entry.buyers, others=buyer_count)
        if connect_error is not None:
            raise Problem(
                "no-service",
                f"capability {entry.name} cannot be offered: {connect_error}",
                where="port",
                remedy="the program must listen on 127.0.0.1 of the node's own machine (or "
                "container) before it offers anything",
                status=409,
            )

    async def _is_served_elsewhere(self, entry: CapabilityConfig, existing: Loan) -> bool:
        """Whether the offer `existing`, which has the same name, belongs to another program that is
        still running. Its port is probed, because an offer stays valid briefly after its program
        ends. A program that is late with its renewals may be replaced, since it may be suspended.
        """
        is_renewed = self._offers.is_running(existing) and not existing.is_late
        if entry.target == existing.item.target or not is_renewed:
            return False
        return await find_silence(str(existing.item.target)) is None

    def _describe(self, loan: Loan) -> schemas.Offer:
        cost = self._offers.make_cost(loan.item)
        id_ = loan.spec.id
        me = self._node.key.public
        limits = loan.limits or self._limits
        pricer = self._offers.pricers.get(id_)
        sample_warning = self._node.services[Samples].warnings.get(id_)
        warnings = (sample_warning, pricer.get_warning() if pricer else None)
        return schemas.Offer(
            name=loan.spec.name,
            version=loan.spec.version,
            id=id_.hex(),
            verification=loan.spec.verification,
            specification=loan.spec.specification,
            price=cost.base,
            price_per_kib=cost.per_kib,
            price_per_mib=cost.per_mib,
            per_second=cost.second_price / 1e6,
            jobs=loan.jobs,
            tolerance=loan.spec.tolerance,
            lease_ms=round(1_000 * LEASE_SECONDS),
            committees=tuple(
                place.name
                for place in self._node.places.values()
                if any(offered.id == id_ for offered in place.chain.state.get_offer(me) or ())
            ),
            under_way=self._offers.count_under_way(loan),
            withdrawn=loan.is_withdrawn,
            obstacle=self._find_obstacle(id_) or self._find_block(),
            on_trial=self._node.services[Trials].is_pending(id_),
            warning="; ".join(filter(None, warnings)),
            strategy=choose_strategy(self._node.config.agent, loan.item),
            limits=schemas.OfferLimits(
                limits.wall_s, limits.input_bytes_max, limits.output_bytes_max
            ),
        )


def _make_config_entry(
    request: schemas.OfferRequest, way: schemas.Verification
) -> CapabilityConfig:
    """Convert the request into the equivalent capability entry of config.toml."""
    url = f"http://node:{request.secret}@127.0.0.1:{request.port}/"
    priced = request.price is not None
    entry_type = HostedFileCommand if request.files else CapabilityConfig
    return entry_type(
        name=request.name,
        version=request.version,
        kind="http",
        target=url,
        verification=way,
        answers=request.answers,
        tolerance=request.tolerance,
        judge=f"{url}judge" if request.judges else None,
        specification=request.specification,
        strategy=request.strategy or ("cost_plus" if priced else None),
        price_base=request.price,
        price_per_run_second=request.per_second,
        price_per_kib=0 if priced else None,
        price_per_mib=0 if priced else None,
        margin_ppm=0 if priced and request.strategy is None else None,
        buyers=request.buyers,
    )


def _already_offered(entry: CapabilityConfig, by_whom: str, remedy: str) -> Problem:
    return Problem(
        "already-offered",
        f"capability {entry.name} version {entry.version} cannot be offered twice:"
        f" {by_whom} already",
        where="name",
        remedy=f"{remedy} another name",
        status=409,
    )


def _results_differ(difference: str) -> Problem:
    return Problem("results-differ", difference, remedy="nothing was offered", status=409)


def check_agent(node: NodeContext) -> None:
    """Raise Problem unless this node may sell work."""
    if not node.config.agent.enabled:
        raise Problem(
            "agent-disabled",
            "this node takes no work: its agent, which runs tasks for others, is disabled",
            where="config.toml, [agent] enabled",
            remedy="set it to true and start the node again",
            status=409,
        )
    me = node.key.public
    states = [place.chain.state for place in node.places.values()]
    if all(state.is_banned(me) for state in states):
        raise Problem(
            "banned", "this node's account is banned", remedy="see `econode status`", status=409
        )
    missing = [state.parameters.bond_min - state.get_standing_bond(me) for state in states]
    if min(missing) > 0 and not may_sell_directly(node.main, me):
        raise Problem(
            "bond-too-small",
            "an agent needs a bond, which is burned if it cheats; this account's is"
            f" {missing[0]} credits short",
            remedy=f"econode stake bond {missing[0]}",
            status=409,
        )
