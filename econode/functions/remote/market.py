"""Chooses the capability and the terms of an Executor's tasks from the sellers that are present.

Two or more sellers check each other, with the capability `native`. A lone seller's results are
checked by the buyer, with `native-accepted`. `native` runs pickled Python functions. Its version
string names a Python version and a processor architecture (`machine`).

A capability is a kind of task that sellers offer, and the terms are a task's options, such as how
its result is checked. Tasks are auctioned by a committee, the group of nodes that keeps the ledger.
A light node trades through a committee without holding that ledger.
"""

import re
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from copy import copy
from typing import Any, NamedTuple

from econode.client.caller import ApiCaller
from econode.client.committee_watch import UNREACHABLE_CODES
from econode.errors import MORE_CREDITS, Error, NoAnswer, NotRunning, Refused
from econode.functions.progress import warn
from econode.machine import environments, package_index
from econode.runtime.function_call import ACCEPTED_CAPABILITY, CAPABILITY
from econode.tasks.feeder import is_unanswered
from econode.work import Terms

ACCEPT_MS = 30_000
"""How long a task waits for the buyer to accept its result.

If the buyer's program was killed, the task takes up the seller's capacity for this long.
"""
DOWNLOAD_SECONDS_MAX = 180.0
"""How long calls wait for a seller that was asked to download this version of Python."""
_LONE_SELLER_DETAIL = "the only seller's results cannot all be checked by another"
NO_SELLER = "no-seller"
"""The type of the error for sellers that have an offer, but whose machines are off."""
COMMITTEE_AWAY = "committee-away"
"""The type of the error for a committee that is temporarily not processing operations."""
_TEMPORARY_CODES = (*UNREACHABLE_CODES, "catching-up")
_NO_SELLER_TYPES = ("unknown-capability", "not-offered")
_NO_OFFER_TYPES = (*_NO_SELLER_TYPES, "not-served", "not-listed")
_VERSION = re.compile(r"(3\.[0-9]+)-(\w+)-([0-9]+)")
"""Matches a version such as "3.12-x86_64-2": Python, architecture and capability number."""
_ARCHITECTURES = ("x86_64", "aarch64")
"""The architectures for which a sandbox exists. Offers that name another one are ignored."""
_START_NODE_REMEDY = (
    "a partner starts its node by `econode up`; `econode peers` shows the connections"
)
_AVOIDED_MAX = 16
_NAMES_SHOWN = 3


class NeedsSecondSeller(Error):
    """Raised if there is one seller, but no second one that could check its results."""


class PurchaseMethod(NamedTuple):
    """How to buy tasks: their capability and terms, the sellers' total number of cores, and the fee
    for one request to the committee."""

    capability: str
    terms: Terms
    cores: int
    fee: int


class _Offer(NamedTuple):
    """One offered version of `native`, split into its parts, and the sellers that offer it."""

    python: str
    machine: str
    number: int
    sellers: list[str]


class TaskMarket:
    """Finds sellers for tasks with these `terms`. `may_sample` says that checking a sample of the
    results is enough, which allows buying from a lone seller."""

    def __init__(self, caller: ApiCaller, terms: Terms, *, may_sample: bool = True) -> None:
        self._caller = caller
        self._terms = terms
        self._may_sample = may_sample
        self.machine = package_index.MACHINE
        """The sellers' architecture. It is fixed by `open`, since packages are locked for it."""
        self._asked_for_python: dict[str, list[str]] = {}
        """By architecture, the sellers that were asked to download the buyer's version of
        Python."""
        self._opened_s = time.monotonic()
        self._has_own_machines = False
        self._has_found_method = False
        self.is_trading = True
        """False once the node has said that it cannot trade, so that its offers may be stale."""

    @property
    def terms(self) -> Terms:
        return self._terms

    @property
    def capability(self) -> str:
        """The version of `native` that runs this Python's pickles on `machine`."""
        return self._name(CAPABILITY)

    def without(self, sellers: Sequence[str]) -> "TaskMarket | None":
        """A copy of this market that avoids `sellers`; None if a task cannot avoid that many."""
        other = copy(self)
        avoid = list(dict.fromkeys([*self._terms.get("avoid", ()), *sellers]))
        other._terms = {**self._terms, "avoid": avoid}
        return other if len(avoid) <= _AVOIDED_MAX else None

    @property
    def task_seconds(self) -> float:
        """The time that the user gives each task."""
        return self._terms.get("seconds") or float("inf")

    async def open(self) -> PurchaseMethod:
        """Choose the sellers' architecture, and return the `PurchaseMethod` to buy tasks, as
        `choose` does.

        Warns of sellers that cannot be used because they run another release of Econode.
        """
        offers = []
        with suppress(Refused):  # a light node may lack its committee; `choose` reports that
            offers = await _list_offers(self._caller)
        with suppress(Refused):  # the node is light
            machines = (await self._caller.ask_json("GET", "/v1/machines"))["machines"]
            self._has_own_machines = len(machines) > 1
        compatible = [offer for offer in offers if offer.number == environments.CAPABILITY_NUMBER]
        choice = await self._choose_architecture(compatible)
        release_warning = _explain_releases(offers, self.capability)
        if isinstance(choice, Error) and choice.type.startswith(
            (*_NO_SELLER_TYPES, "too-few-", "cannot-run")
        ):
            choice.remedy = release_warning or choice.remedy
        elif release_warning:
            warn(release_warning)
        if isinstance(choice, Error):
            raise choice
        return choice

    async def _choose_architecture(self, offers: list[_Offer]) -> PurchaseMethod | Error:
        """Set `machine` to the first architecture that has sellers, and return the way to buy from
        them. This machine's architecture is tried first, then the others by their number of
        sellers.

        If none has sellers, choose one whose sellers may still come, and return its error.
        """
        own = package_index.MACHINE
        errors = dict[str, Error]()
        by_size = sorted(offers, key=lambda offer: -len(offer.sellers))
        others = (offer.machine for offer in by_size if offer.machine in _ARCHITECTURES)
        for machine in dict.fromkeys([own, *others]):
            self.machine = machine
            await self._ask_for_python([offer for offer in offers if offer.machine == machine])
            try:
                return await self.choose()
            except (NoAnswer, NotRunning):
                raise
            except Error as error:
                errors[machine] = error
        if errors[own].type == COMMITTEE_AWAY or self._has_own_machines:
            for machine in dict.fromkeys([own, *_ARCHITECTURES]):
                self.machine = machine
                if await self._list_direct_sellers():
                    return errors[own]

        # Prefer an error about sellers that exist but are unusable to one that says there are none.
        def rank(machine: str) -> tuple[bool, bool]:
            kind = errors[machine].type
            return kind != NO_SELLER, kind in _NO_OFFER_TYPES

        self.machine = min(errors, key=rank)
        return errors[self.machine]

    async def _list_direct_sellers(self) -> list[Any]:
        """The known sellers on `machine`, including those that the ledger lacks."""
        body = {"capability": self.capability, "needs": self._terms.get("needs")}
        with suppress(Refused):  # the rules are too old for direct calls
            response = await self._caller.ask_json("POST", "/v1/functions/sellers", body=body)
            return list(response["sellers"])
        return []

    async def _ask_for_python(self, offers: list[_Offer]) -> None:
        """Publish a wish (a signal of demand) for this version of Python, if some sellers have only
        other versions.

        Sellers download the version when they see the wish.
        """
        with_python = _list_sellers(
            offer for offer in offers if offer.python == package_index.PYTHON
        )
        without_python: set[str] = set()
        for offer in offers:
            if set(offer.sellers) - {*with_python, *without_python}:
                without_python |= await self._list_connected_sellers(offer) - set(with_python)
        if without_python and len(with_python) <= _AVOIDED_MAX:
            # The node publishes a wish only for work that no seller can take. So exclude the
            # sellers that already have this version of Python.
            body = {"capability": self.capability, "options": {"avoid": with_python}}
            with suppress(Refused):  # for example, the access token may not trade
                await self._caller.ask_json("PUT", "/v1/market/wishes", body=body)
                self._asked_for_python[self.machine] = sorted(without_python)

    async def _list_connected_sellers(self, offer: _Offer) -> set[str]:
        """The connected sellers of an offer that would take this account's tasks."""
        version = environments.format_capability_version(offer.python, offer.machine)
        with suppress(Refused):
            plan = await self._fetch_plan(
                f"{ACCEPTED_CAPABILITY}@{version}", _make_lone_seller_terms(self._terms)
            )
            return set(plan["bidders"]) - set(plan["absent"])
        return set()

    def _name(self, capability: str) -> str:
        """The capability with the version that runs this Python's pickles on `machine`."""
        version = environments.format_capability_version(package_index.PYTHON, self.machine)
        return f"{capability}@{version}"

    async def list_trusted(self) -> list[str]:
        return list((await self._caller.ask_json("GET", "/v1/trusted"))["peers"])

    async def count_cores(self) -> int:
        """The cores of the sellers that are there now."""
        cores = 0
        with suppress(Error):  # the calls that need a seller report why there is none
            cores = (await self.choose()).cores
        if self._has_own_machines:  # they need no offer in the ledger
            with suppress(Error):
                cores = max(
                    cores, sum(seller["slots"] for seller in await self._list_direct_sellers())
                )
        return cores

    async def choose(self, banned: Sequence[str] = ()) -> PurchaseMethod:
        """Return the `PurchaseMethod` (capability and terms) in which to buy tasks now. Raises
        Error.

        `banned` sellers are used only as a last resort, and then every result is checked.
        """
        if not self.is_trading and (blocker := await self._find_trading_blocker()):
            raise blocker
        try:
            method = await self._choose_without(banned)
        except (NoAnswer, NotRunning):
            raise
        except Error as error:
            # A node that cannot reach its committee finds no seller either. Report that cause
            # first.
            raise await self._find_trading_blocker() or self._reword_for_own_machines(
                error
            ) from None
        self._has_found_method = True
        return method

    def _reword_for_own_machines(self, error: Error) -> Error:
        """Turn a lack of offers or credits into an absence of sellers, if the owner has other
        machines: their direct calls need neither."""
        # Credits that sufficed before may only be reserved by open tasks.
        lacks_credits = error.remedy == MORE_CREDITS and not self._has_found_method
        is_shortage = lacks_credits or error.type.startswith((*_NO_OFFER_TYPES, "too-few-"))
        if not (is_shortage and self._has_own_machines and self._may_sample):
            return error
        detail = f"none of your other machines takes the calls now, and {error.detail}"
        return Error(NO_SELLER, detail, remedy=f"see `econode peers --mine`; or {error.remedy}")

    async def _find_trading_blocker(self) -> Error | None:
        """The error that keeps the node from trading at all, or None.

        Missing credits are reported where tasks are opened.
        """
        trading = (await self._caller.ask_json("GET", "/v1/status"))["trading"]
        if trading["works"] or trading["code"] == "no-credits":
            return None
        kind = COMMITTEE_AWAY if trading["code"] in _TEMPORARY_CODES else "cannot-run"
        return Error(kind, trading["reason"], remedy=trading["remedy"])

    async def _choose_without(self, banned: Sequence[str]) -> PurchaseMethod:
        terms = self._terms.copy()
        terms["avoid"] = list(dict.fromkeys([*terms.get("avoid", ()), *banned]))
        absence = None
        try:
            if not banned or len(terms["avoid"]) <= _AVOIDED_MAX:
                return await self._plan_checked_or_lone(terms)
        except Error as error:
            if not banned or is_unanswered(error):
                raise
            absence = error if error.type == NO_SELLER else None
        try:
            return await self._plan(CAPABILITY, {**self._terms, "checks": "all"})
        except Error as error:
            if is_unanswered(error):
                raise
            detail = f"no seller is left beside {_format_sellers([*banned])}, which failed this job"
            remedy = "a new Executor tries again"
            raise absence or Error("cannot-run", detail, remedy=remedy) from None

    async def _plan_checked_or_lone(self, terms: Terms) -> PurchaseMethod:
        try:
            return await self._plan(CAPABILITY, terms)
        except Error as error:
            if not (isinstance(error, NeedsSecondSeller) or error.type.startswith("too-few-")):
                raise
            if not self._may_sample:
                error.remedy = 'let a third machine offer `native`, or use checks="spot"'
                raise
            try:
                return await self._plan(ACCEPTED_CAPABILITY, _make_lone_seller_terms(terms))
            except Refused as refused:
                raise error if refused.type in _NO_SELLER_TYPES else refused from None

    async def _fetch_plan(self, capability: str, terms: Terms) -> Any:
        options = {key: value for key, value in terms.items() if key not in ("sealed", "seconds")}
        body = {"capability": capability, "count": 1, "options": options}
        return await self._caller.ask_json("POST", "/v1/tasks/plan", {"presence": True}, body=body)

    async def _plan(self, name: str, terms: Terms) -> PurchaseMethod:
        capability = self._name(name)
        try:
            plan = await self._fetch_plan(capability, terms)
        except Refused as refused:
            awaits_python = self.machine in self._asked_for_python
            expected_types = _NO_OFFER_TYPES if awaits_python else _NO_SELLER_TYPES
            if refused.type not in expected_types:
                raise
            raise self._explain_no_seller(refused.status, refused.type) from None
        if plan["bidders"]:  # if these sellers leave later, the download of Python is not the cause
            self._asked_for_python.pop(self.machine, None)
        absent = plan["absent"]
        seller_count = len(plan["bidders"]) - len(absent)
        if not seller_count and (absent or plan["asks"]):  # a paused seller is no bidder
            raise Error(NO_SELLER, "no seller's machine is connected", remedy=_START_NODE_REMEDY)
        if not plan["obstacles"] and seller_count:
            if name == CAPABILITY and seller_count < 2:
                raise NeedsSecondSeller(NO_SELLER, _LONE_SELLER_DETAIL, remedy=_START_NODE_REMEDY)
            # Exclude absent sellers, since each auction would wait for their bids.
            avoid = [*terms.get("avoid", ())]
            avoid += absent[: max(0, _AVOIDED_MAX - len(avoid))]
            cores = plan["cores"] or seller_count
            return PurchaseMethod(capability, {**terms, "avoid": avoid}, cores, plan["fees"])
        if not plan["bidders"]:
            raise self._explain_no_seller(409, "not-offered")
        if "too_few_to_compare" in plan["obstacles"]:
            raise NeedsSecondSeller(
                "cannot-run", _LONE_SELLER_DETAIL, remedy="its owner must upgrade Econode"
            )
        obstacles = "; ".join(plan["obstacles"]).replace("_", " ")
        remedy = f"see `econode task plan --capability {capability}`"
        if "insufficient_credits" in plan["obstacles"]:
            remedy = MORE_CREDITS
        raise Error(
            "cannot-run", f"the network cannot run functions now: {obstacles}", remedy=remedy
        )

    def _explain_no_seller(self, status: int, kind: str) -> Error:
        python = package_index.PYTHON
        if asked := self._asked_for_python.get(self.machine):
            detail = (
                f"no seller has Python {python}; asked to download it: {_format_sellers(asked)}"
            )
            remedy = (
                f"a partner installs it, as by `uv python install {python}`, and restarts its node"
            )
            if time.monotonic() < self._opened_s + DOWNLOAD_SECONDS_MAX:
                return Error(NO_SELLER, detail, remedy=f"wait a moment, or {remedy}")
            return Error("cannot-run", f"{detail}, without success", remedy=remedy)
        detail = f"no other machine offers {self.capability}"
        remedy = (
            "a partner offers it by `econode up --share`, or ends a pause by `econode share on`;"
            " if its processor is not"
            f" {self.machine}, open a new Executor then"
        )
        return Refused(status, kind, detail, "", remedy)


def _make_lone_seller_terms(terms: Terms) -> Terms:
    """The terms for a lone seller, whose results the buyer accepts."""
    lone_terms: Terms = {**terms, "verification": "accepted", "accept_ms": ACCEPT_MS}
    lone_terms.pop("checks", None)
    lone_terms.pop("tolerance", None)
    return lone_terms


def is_for_lone_seller(capability: str) -> bool:
    """Whether the capability is the one for a buyer without a second seller."""
    return capability.startswith(f"{ACCEPTED_CAPABILITY}@")


async def _list_offers(caller: ApiCaller) -> list[_Offer]:
    """The offers of `native`, for the versions of Python on which Econode runs."""
    offers = list[_Offer]()
    params = dict[str, str]()
    while True:
        page = await caller.ask_json("GET", "/v1/capabilities", params)
        for capability in page["capabilities"]:
            parts = _VERSION.fullmatch(capability["version"])
            if capability["name"] == CAPABILITY and parts and parts[1] in package_index.PYTHONS:
                python, machine, number = parts.groups()
                offers.append(_Offer(python, machine, int(number), capability["agents"]))
        if not page.get("next"):
            return offers
        params["cursor"] = page["next"]


def _explain_releases(offers: list[_Offer], capability: str) -> str:
    """Describe the sellers that are skipped for running another release; empty if none."""
    own = environments.CAPABILITY_NUMBER
    older = _list_sellers(offer for offer in offers if offer.number < own)
    newer = _list_sellers(offer for offer in offers if offer.number > own)
    return "; ".join(
        f"workers with {age} Econode are passed over, since their results may differ from those of"
        f" {capability} ({_format_sellers(agents)}): {remedy}"
        for agents, age, remedy in (
            (older, "an older", "their owners must upgrade Econode and restart their nodes"),
            (newer, "a newer", "upgrade Econode here to use them"),
        )
        if agents
    )


def _list_sellers(offers: Iterable[_Offer]) -> list[str]:
    return list(dict.fromkeys(agent for offer in offers for agent in offer.sellers))


def _format_sellers(agents: list[str]) -> str:
    more = len(agents) - _NAMES_SHOWN
    return ", ".join(agents[:_NAMES_SHOWN]) + (f" and {more} more" if more > 0 else "")
