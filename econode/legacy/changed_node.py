"""Keeps former parameters, methods and attributes of the package `node` working. Those of its API
services are in `changed_services.py`.

Each statement declares an adapter with a helper from `adapters.py`, for programs that were written
for an earlier release. In an adapter, `today` is the current function.

Many constructors used to take only the node, or a `Place` (the node's state in one committee). They
now take their dependencies as arguments, so their adapters look those up in the node or the place.
"""

import weakref
from contextlib import ExitStack
from functools import partial
from types import SimpleNamespace
from typing import Any

from econode.legacy import changed_services as changed_services
from econode.legacy.adapters import (
    Function,
    former_call,
    former_method,
    load,
    rename_attribute,
    rename_parameters,
    reorder_parameters,
    serve_former_names,
)
from econode.legacy.services import get_service

serve_former_names(
    "node.agents.findings",
    "node.api.checks",
    "node.api.guard",
    "node.api.idempotency",
    "node.audit.pruner",
    "node.links.link",
    "node.logger.lines",
)

rename_parameters("node.agents.offers:list_capabilities", config="settings")
rename_parameters("node.links.punch:Puncher.__init__", list_members="list_linked")
rename_parameters("node.client.http:decode", response="answer")
rename_parameters(
    "node.links.libp2p_shims:consume_signed_record_once",
    msg="_msg",
    host="_host",
    peer_id="_peer_id",
)

# --- commands -------------------------------------------------------------------------------------

reorder_parameters("node.commands.ledgers.backup:restore", "source key votes_are_current home json")
reorder_parameters(
    "node.features.tasks.tasks.commands.plan:plan",
    "capability count budget deadline votes voters questions committee home json",
)
# An older order: the fifth argument is a committee's name, not a number of votes.
reorder_parameters(
    "node.features.tasks.tasks.commands.plan:plan",
    "capability count budget deadline committee home json",
    when=lambda args, _: 4 < len(args) < 8 and str(args[4] or "").strip("0123456789- "),
)
reorder_parameters(  # an older order: the second argument is a committee's name, not a PeerId
    "node.commands.governance.member:join",
    "bond committee home json",
    when=lambda args, _: 1 < len(args) < 5 and args[1] and "12D3KooW" not in args[1],
)
reorder_parameters(
    "node.features.tasks.tasks.commands.run:run",
    "script arguments data files out fuel budget deadline sealed committee home",
)
reorder_parameters(
    "node.features.tasks.tasks.commands.task:submit",
    "context capability graph inputs folder budget deadline wait out force skip funded_by "
    "verification or_judged sealed panel votes voters questions lease grace heartbeat "
    "answer_within audit_ppm mechanism bonus_pool committee home json",
)
reorder_parameters(
    "node.features.tasks.tasks.commands.task:submit",
    "capability inputs folder budget deadline wait funded_by verification or_judged panel lease "
    "grace heartbeat answer_within audit_ppm mechanism bonus_pool committee home json",
    when=lambda args, kwargs: isinstance(args[0], str) if args else "context" not in kwargs,
)

# --- the node and its places ----------------------------------------------------------------------


def _ignore(*_: object) -> None:
    """Do nothing. Passed for callbacks that the former signature did not have."""


for _name in ("agent", "announcer", "anomalies", "bidder", "reporter", "solver"):
    former_method(f"node.place:Place.{_name}", "in Place.services", is_property=True)(
        partial(get_service, name=_name)
    )


@former_method("node.place:Place.run", "CommitteeServices.run")
def _run(self: Any) -> Any:
    return self.node.staff[self.id].run()


@former_call("node.node:Node.__init__")
def _node(
    today: Function,
    self: Any,
    home: Any,
    config: Any,
    key: Any,
    genesis: Any,
    ledger: Any,
    vote_log: Any,
) -> None:
    with ExitStack() as files:
        grants = files.enter_context(load("node.grants.book:open_book")(home.grants_path))
        hooks = files.enter_context(
            load("node.features.extras.hooks.book:open_hooks")(home.hooks_path)
        )
        today(self, home, config, key, genesis, ledger, vote_log, grants, hooks)
        weakref.finalize(self, files.pop_all().close)


@former_call("node.node:Node.__init__")
def _node_with_hooks(
    today: Function,
    self: Any,
    home: Any,
    config: Any,
    key: Any,
    genesis: Any,
    ledger: Any,
    vote_log: Any,
    grants: Any,
    hooks: Any,
) -> None:
    today(self, home, config, key, genesis, ledger, vote_log, grants, hooks)


@former_call("node.consensus.accuser:Accuser.__init__")
def _accuser(today: Function, self: Any, place: Any) -> None:
    today(self, place.chain, place.seat, place.account, place.node.key.public)


@former_method("node.consensus.accuser:Accuser.on_evidence", "Docket.on_votes")
def _on_evidence(self: Any, evidence: Any) -> None:
    for accuse in self._account._driver._accusers.get(self._seat.core.committee.id, ()):
        accuse(evidence)


rename_attribute("node.consensus.accuser:Accuser.is_ordered", "is_pending")


@former_call("node.consensus.account:Ordered.settle")
def _settle(today: Function, self: Any, executed: Any) -> None:
    rejected = load("node.consensus.account:find_rejected")(executed.facts)
    today(self, executed.position, executed.facts, rejected.get(self.request.digest))


@former_call("node.agents.agent:Agent.__init__")
def _agent(today: Function, self: Any, place: Any) -> None:
    today(self, place, get_service(place, "offers"), _ignore)


@former_call("node.agents.findings:Finder.__init__")
def _finder(today: Function, self: Any, place: Any, judges: Any, wake: Any) -> None:
    today(self, place, judges, wake, _ignore, lambda _duty: True)


@former_call("node.agents.card_writer:CardWriter.__init__")
def _card_writer(today: Function, self: Any, node: Any) -> None:
    today(self, node, get_service(node, "offers").costs, node.executor.list_specs)


@former_call("node.features.extras.auctions.bidder:Bidder.__init__")
def _bidder(today: Function, self: Any, place: Any, secret: bytes) -> None:
    today(self, place, secret, get_service(place, "bids"))


@former_call("node.features.ledger.crossings.homing:Homing.__init__")
def _homing(today: Function, self: Any, node: Any) -> None:
    today(self, node, get_service(node, "funder"))


@former_call("node.monitoring.metrics:Telemetry.__init__")
def _telemetry(today: Function, self: Any, node: Any, disk: Any = None, actors: Any = None) -> None:
    """Ignore `actors`: services now report their own metrics, so `Telemetry` does not need them."""
    today(self, node, disk or get_service(node, "disk"))


@former_call("node.monitoring.metrics:Telemetry.meter")
def _meter(today: Function, self: Any, place: Any, anomalies: Any) -> Any:
    return today(self, place)


@former_call("node.links.host:GuardedSwarm.__init__")
def _swarm(
    today: Function, self: Any, *args: Any, is_reserved: Any, on_inbound: Any, **options: Any
) -> None:
    """Supply the callbacks that were added later, with the defaults of `Host`: no peer is banned,
    and no peer is known to have an account."""
    added = {
        "is_kept_out": lambda _peer, _address: False,
        "is_account": lambda _peer: False,
        "on_violation": _ignore,
    }
    today(self, *args, is_reserved=is_reserved, on_inbound=on_inbound, **added | options)


# --- the ledger -----------------------------------------------------------------------------------


@former_call("node.ledger.history:read_newest")
def _read_newest(
    today: Function,
    path: Any,
    committee: bytes,
    kind: Any,
    *,
    state: str | None,
    limit: int,
    before: str | None,
) -> Any:
    states = () if state is None else (state,)
    return today(path, committee, kind, states=states, limit=limit, before=before)


@former_method("node.ledger.reader:LedgerReader.find_position", "unused")
async def _find_position(self: Any, committee: bytes, until_ms: int) -> int | None:
    """Return the position of the last stored log entry whose time is at most `until_ms`."""
    query = "SELECT max(position) FROM entries WHERE committee = ? AND time_ms <= ?"
    position: int | None = (await self._fetch(query, committee, until_ms))[0][0]
    return position


# --- the API and its client -----------------------------------------------------------------------


@former_call("node.api.server:make_app")
def _make_app(today: Function, node: Any, open_stream: Any) -> Any:
    """Pass no callback for revoked tokens. Former callers use only the owner's token, which cannot
    be revoked."""
    return today(node, open_stream, _ignore)


@former_call("node.api.guard:Guard.__init__", when=lambda given: isinstance(given["token"], str))
def _guard(
    today: Function, self: Any, app: Any, token: str, body_bytes_max: Any, hosts: Any, limits: Any
) -> None:
    def refuse(_secret: bytes) -> None:
        raise load("node.grants.words:unauthorised")()

    owner_only = load("node.api.guard:Tokens")(token, SimpleNamespace(find=refuse), None)
    today(self, app, owner_only, body_bytes_max, hosts, limits)


@former_call(
    "node.api.feeds:feed_views", when=lambda given: not hasattr(given["node"], "watch_document")
)
def _feed_views(today: Function, node: Any) -> Any:
    return today(node.views)


class _Requests:
    """Imitates the `HttpClient` that sub-clients such as `AuctionClient` now take, by using the
    separate callbacks that they used to take."""

    def __init__(self, get: Any, post: Any, decode: Any, get_list: Any = None) -> None:
        self._get = get
        self._post = post
        self._decode = decode
        self._get_list = get_list

    def call(self, *args: Any, **params: Any) -> Any:
        return load("node.client.http:HttpClient.call")(self, *args, **params)

    def call_pages(self, *args: Any, **params: Any) -> Any:
        return load("node.client.http:HttpClient.call_pages")(self, *args, **params)

    def ask(self, path: str, kind: type, /, **params: Any) -> Any:
        return self._decode(self._get(path, params or None), kind)

    def ask_bytes(self, path: str, /, **params: Any) -> Any:
        return self._get(path, params or None).content

    def ask_list(self, path: str, kind: type, items: str, _most: None, /, **params: Any) -> Any:
        return self._get_list(path, kind, items, *([params] if params else []))

    def change(self, _method: str, path: str, kind: type, /, body: Any = None, **query: Any) -> Any:
        return self._decode(self._post(path, body, *([query] if self._get_list else [])), kind)


@former_call("node.client.auctions:AuctionClient.__init__")
def _auctions(today: Function, self: Any, get: Any, post: Any, decode: Any, quote: Any) -> None:
    """Ignore `quote`, since the client now checks and quotes ids itself."""
    today(self, _Requests(get, post, decode))


@former_call("node.client.market:MarketClient.__init__")
def _market(today: Function, self: Any, get: Any, get_list: Any, post: Any, decode: Any) -> None:
    today(self, _Requests(get, post, decode, get_list))


@former_call("node.opener:Opener.__init__")
def _opener(today: Function, self: Any, node: Any) -> None:
    own = node._opener
    follow = node.follow
    today(self, node, own._build_services, node.services.listeners, own._docket)
    # The node must keep using its own opener's services.
    self.staff = own.staff
    node.follow = follow


@former_call("node.api.contract:Contract.__init__")
def _contract(today: Function, self: Any, app: Any, is_open: Function) -> None:
    """Require the owner's token for each path that is not open, since earlier releases had no other
    tokens."""
    today(self, app)
    self._get_right = lambda _, path: "anyone" if is_open(path) else "owner"
