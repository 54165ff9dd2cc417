"""Keeps former parameters and methods of the services behind the node's API working.

Each statement declares an adapter with a helper from `adapters.py`, for programs that were written
for an earlier release. In an adapter, `today` is the current function.

Services used to receive the function that submits an operation to the committee, as the argument
`order` or inside the argument `of`. They now import that function themselves, so the adapters
accept those arguments and ignore the function.
"""

from functools import partial
from typing import Any

from econode.legacy.adapters import Function, former_call, former_method, load, rename_attribute
from econode.legacy.services import _API_CLASSES, get_service

NODE = "node.api.node_service:NodeService"
COMMITTEE = "node.api.committee_service:CommitteeService"
AUCTIONS = "node.features.extras.auctions.service:AuctionService"
CROSSINGS = "node.features.ledger.crossings.service:CrossingService"
HISTORY = "node.features.tasks.history.service:HistoryService"
MARKET = "node.features.extras.market.service:MarketService"
VARIABLES = "node.features.extras.market.variables:VariableService"
UPGRADES = "node.services.upgrades:UpgradeService"
VIEWS = "node.services.views:ViewsService"
VARIABLE_METHODS = {
    "variables": "list",
    "variable": "show",
    "variable_history": "history",
    "open_variable": "open",
    "set_variable": "set",
}

# --- methods that were renamed, or went to another service ----------------------------------------


def _get_committee_service(name: str, self: Any, committee: str) -> Any:
    found = self.at(committee)
    if name in _API_CLASSES:
        return get_service(found, name, _API_CLASSES)
    return getattr(found, name)


def _find_variable_method(name: str, self: Any) -> Any:
    return getattr(load(VARIABLES)(self._place, get_service(self._place, "reporter")), name)


def _find_market_method(name: str, self: Any) -> Any:
    return getattr(load(MARKET)(self._place, get_service(self._place, "anomalies")), name)


rename_attribute(f"{CROSSINGS}.crossing", "show")
rename_attribute(f"{CROSSINGS}.crossings", "list")
rename_attribute(f"{UPGRADES}.upgrades", "show")
rename_attribute(f"{VIEWS}.watch_views", "watch_document")
rename_attribute(f"{COMMITTEE}.watch_views", "views.watch_document")
rename_attribute(f"{COMMITTEE}.wait_certified", "news.wait_certified")
for _name in ("card", "explain", "find_cards", "reputation", "stake_facts"):
    rename_attribute(f"{COMMITTEE}.{_name}", f"views.{_name}")
for _name in ("on_certified", "on_executed", "on_transferred"):
    rename_attribute(f"{COMMITTEE}.{_name}", f"news.{_name}")
for _name, _now in VARIABLE_METHODS.items():
    rename_attribute(f"{VARIABLES}.{_name}", _now)
for _name, _now in (VARIABLE_METHODS | {"report": "report"}).items():
    former_method(f"{MARKET}.{_name}", f"VariableService.{_now}", is_property=True)(
        partial(_find_variable_method, _now)
    )
for _name in ("anomalies", "halts", "price_history", "prices", "screens"):
    former_method(f"{VARIABLES}.{_name}", f"MarketService.{_name}", is_property=True)(
        partial(_find_market_method, _name)
    )
for _name in ("auctions", "crossings", "history", "market", "upgrades"):
    former_method(f"{NODE}.{_name}_of", f"at(committee).{_name}")(
        partial(_get_committee_service, _name)
    )


@former_method(f"{VIEWS}.__call__", "read_document")
def _views(self: Any) -> Any:
    """Keep `CommitteeService.views()` working: `views` was a method, and is now this service."""
    return self.read_document()


@former_method(f"{VIEWS}.get_id", "CommitteeService.get_id")
def _get_id(self: Any) -> Any:
    return self._place.id


@former_method(f"{AUCTIONS}.plan_tasks", "TaskPlanner.plan_tasks")
def _plan_tasks(self: Any, wanted: Any) -> Any:
    return load("node.features.tasks.tasks.planner:TaskPlanner")(self._place).plan_tasks(wanted)


@former_method(f"{COMMITTEE}.order", "node.services.orders.order")
def _order(self: Any, body: Any) -> Any:
    return load("node.services.orders:order")(self._place, body)


@former_method(f"{COMMITTEE}.finish", "node.services.orders.finish")
def _finish(self: Any, ordered: Any) -> Any:
    return load("node.services.orders:finish")(self._place, ordered)


@former_method(f"{COMMITTEE}.describe_task", "node.features.tasks.tasks.descriptions.describe_task")
def _describe_task(self: Any, row: Any) -> Any:
    return load("node.features.tasks.tasks.descriptions:describe_task")(row, self._waits)


# --- methods and functions with other parameters --------------------------------------------------


@former_call(f"{COMMITTEE}.submit_tasks")
def _submit_tasks(
    today: Function, self: Any, tasks: Any, budget: int, duration_ms: int, options: Any = None
) -> Any:
    terms = {} if options is None else {"options": options}
    batch = load("node.schemas.service:TaskBatch")
    return today(self, batch(tasks=tuple(tasks), budget=budget, duration_ms=duration_ms, **terms))


@former_call("node.features.tasks.tasks.specs:make_specs")
def _make_specs(
    _today: Function, place: Any, tasks: Any, budget: int, duration_ms: int, options: Any = None
) -> list[Any]:
    """Build tasks' specifications synchronously, as the former function did. The current function
    is a coroutine because it may look up missing terms; former callers pass all terms."""
    options = options or load("node.schemas.task_options:PLAIN")
    store = place.node.blobs.store.store
    specs = []
    for task in tasks:
        find = load("econode.legacy.gone:find_capability")
        id_, verification = find(place, task.capability, options.verification)
        digest = bytes.fromhex(task.input)
        if not store.has(digest):
            remedy = "put the input first (PUT /v1/blobs)"
            raise load("node.features.tasks.tasks.specs:not_found")("blob", task.input, remedy)
        spec = load("protocols.economy.operations.operation:TaskSpec")
        terms = options.make_terms(verification)
        specs.append(spec(id_, digest, store.size(digest), budget, duration_ms, terms))
    return specs


@former_call(f"{HISTORY}.tasks", when=lambda given: isinstance(given["state"], str | None))
def _tasks(today: Function, self: Any, state: str | None, limit: int, cursor: str | None) -> Any:
    return today(self, () if state is None else (state,), limit, cursor)


# --- constructors ---------------------------------------------------------------------------------


@former_call(f"{COMMITTEE}.__init__")
def _committee(today: Function, self: Any, place: Any) -> None:
    node = place.node
    make_proofs = load("node.services.proofs:ProofService")
    proofs = make_proofs(node.home.ledger_path, node.genesis, lambda _: self.news.settle())
    today(self, place, node.staff[place.id], get_service(node, "funder"), proofs)


@former_call(f"{COMMITTEE}.__init__")
def _committee_with_walker(
    today: Function, self: Any, place: Any, staff: Any, funder: Any, walker: Any, proofs: Any
) -> None:
    today(self, place, staff, funder, proofs)


@former_call(f"{AUCTIONS}.__init__")
def _auctions(today: Function, self: Any, place: Any, of: Any) -> None:
    today(self, place, get_service(place, "bidder"), of.news)


@former_call(f"{CROSSINGS}.__init__")
def _crossings(today: Function, self: Any, place: Any) -> None:
    today(self, place, get_service(place, "funder"))


@former_call("node.features.ledger.evidence.service:EvidenceService.__init__")
def _evidence(today: Function, self: Any, node: Any, order: Any) -> None:
    today(self, node)


@former_call(f"{HISTORY}.__init__", when=lambda given: hasattr(given["of"], "services"))
def _history(today: Function, self: Any, place: Any, of: Any, proofs: Any) -> None:
    today(self, place, of._waits, proofs)


@former_call(f"{MARKET}.__init__")
def _market(today: Function, self: Any, place: Any) -> None:
    today(self, place, get_service(place, "anomalies"))


@former_call(f"{UPGRADES}.__init__")
def _upgrades(today: Function, self: Any, place: Any, order: Any) -> None:
    today(self, place)


@former_call(f"{VARIABLES}.__init__", when=lambda given: callable(given["order"]))
def _variables(today: Function, self: Any, place: Any, order: Any) -> None:
    today(self, place, get_service(place, "reporter"))
