"""Keeps the program of `econode serve` registered with the local node until Ctrl-C, even across
node restarts, and prints each task that the program finishes."""

import time
from collections.abc import Callable
from contextlib import closing
from queue import Empty, SimpleQueue
from typing import Any

import msgspec

from econode.agents.pricing import SHIPPED_STRATEGIES, PriceFunction
from econode.agents.serving import FinishedCall, FunctionServer
from econode.text.quantities import format_count
from node.agents.offers import routes
from node.agents.offers.commands.program import ServedProgram
from node.agents.offers.schemas import Offer, OfferRequest
from node.client.client import NodeClient, connect
from node.commands.common import hint, render_pairs, shorten, show
from node.home.folder import Home
from node.machine.signals import stop_on_signal
from node.problem import Problem
from node.tasks.commands.verdicts import describe_verification

RENEW_SECONDS, FAST_RENEW_SECONDS = 1.0, 0.2
"""The time between two renewals of the offer. `FAST_RENEW_SECONDS` applies until a committee has
recorded the offer, and `RENEW_SECONDS` afterwards.
"""
WARN_AFTER_SECONDS = 10.0
"""After this long, the user is told that no committee has recorded the offer yet."""
_UNAVAILABLE_STATUSES = (503, 504)
"""The HTTP statuses that mean that the node is unreachable or not ready."""

Events = SimpleQueue[FinishedCall | None]
"""A queue of finished runs, in which None means Ctrl-C. It is a SimpleQueue because a signal
handler may safely add to one, even while it interrupts another `put`.
"""


def lend(
    home: Home,
    program: ServedProgram,
    terms: dict[str, Any],
    as_json: bool,
    count_room: Callable[[], int] | None = None,
    price: PriceFunction | None = None,
) -> dict[str, Any]:
    """Offer the program on these terms until Ctrl-C or SIGTERM. Returns the offer, and the counts
    of done and failed runs. Raises Problem if the node refuses the offer.

    `count_room`, given for a Dask cluster, returns how many tasks can run at once now. While that
    is 0, the offer is withdrawn. `price` is the owner's price function, if there is one.
    """
    events: Events = SimpleQueue()
    host = FunctionServer(
        program.run, program.judge, price=price, jobs=terms["jobs"], tell=events.put
    )
    host_fields: dict[str, Any] = {
        "judges": program.judge is not None,
        "port": host.port,
        "secret": host.secret,
    }
    # The node's trial begins with the first request, and needs the sample.
    sample = program.tried[0] if program.tried else None
    request = OfferRequest(**terms, **host_fields, sample=sample)
    host.start()
    with closing(host), closing(_Lease(home, host, request, as_json, count_room)) as lease:
        return _Session(lease, events, as_json).run()


class _Lease:
    """Keeps a local program registered with the node as an offer to run tasks, by renewing the
    registration before it expires.

    `offer` is the node's last response; None while the node is unreachable.
    """

    def __init__(
        self,
        home: Home,
        host: FunctionServer,
        request: OfferRequest,
        as_json: bool,
        count_capacity: Callable[[], int] | None = None,
    ) -> None:
        self._count_capacity = count_capacity
        self._jobs_max = request.jobs
        self._capacity = -1
        self._home = home
        self._host = host
        self._request = request
        self._as_json = as_json
        self._client: NodeClient | None = None
        self._obstacle = self._warning = ""
        self.offer: Offer | None = None
        self.takes_files = bool(request.files)

    def begin(self) -> Offer:
        """Make the first offer. Raises Problem if the node refuses it."""
        self._update_capacity()
        self.offer = self._send_offer()
        # In renewals, ask for the verification method that the node has chosen now. A restarted
        # node might choose another, which would make the offer a different capability (kind of
        # task).
        self._request = msgspec.structs.replace(self._request, verification=self.offer.verification)
        return self.offer

    def renew(self) -> None:
        """Renew the offer, and report changes. Raises Problem if the node now refuses it."""
        if not self._update_capacity():
            self.withdraw()
            return
        try:
            offer = self._send_offer()
        except Problem as problem:
            if problem.type == "results-differ":
                self.withdraw()
            if problem.status not in _UNAVAILABLE_STATUSES:
                raise
            self.close()
            if self.offer is not None:
                hint("the node is unreachable; the offer resumes when it is back", self._as_json)
            self.offer = None
            return
        if self.offer is None:
            hint("the node is back: offered again", self._as_json)
        if offer.obstacle and offer.obstacle != self._obstacle:
            hint(f"it gets no work now: {offer.obstacle}", self._as_json)
        if offer.warning and offer.warning != self._warning:
            hint(f"warning: {offer.warning}", self._as_json)
        self.offer = offer
        self._obstacle = offer.obstacle
        self._warning = offer.warning

    def withdraw(self) -> int:
        """Stop taking work. Returns the number of tasks under way; repeat the call until it is
        0."""
        try:
            return self._connect().call(routes.WITHDRAW, name=self._request.name).under_way
        except Problem as problem:
            if problem.status in _UNAVAILABLE_STATUSES or problem.type == "not-found":
                return 0
            raise

    def close(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None

    def _update_capacity(self) -> bool:
        """Set the offer's `jobs` to the cluster's current capacity. Returns False if that is 0."""
        if self._count_capacity is None:
            return True
        before = self._capacity
        self._capacity = min(self._count_capacity(), self._jobs_max)
        self._request = msgspec.structs.replace(self._request, jobs=max(self._capacity, 1))
        if self._capacity != before:
            no_capacity = "the cluster has no room: the offer is withdrawn until it has"
            hint(
                f"tasks at once: {self._capacity}" if self._capacity else no_capacity, self._as_json
            )
        return self._capacity > 0

    def _send_offer(self) -> Offer:
        offer = self._connect().call(routes.LEND, self._request)
        self._host.adopt_limits(msgspec.to_builtins(offer.limits))
        return offer

    def _connect(self) -> NodeClient:
        if self._client is None:
            self._client = connect(self._home)
        return self._client


class _Session:
    """One run of `econode serve`: registers the program with the node, reports finished tasks, and
    withdraws the program when the user stops the command."""

    def __init__(self, lease: _Lease, events: Events, as_json: bool) -> None:
        self._lease = lease
        self._events = events
        self._as_json = as_json
        self._done = self._failed = 0

    def run(self) -> dict[str, Any]:
        offer = self._lease.begin()
        with stop_on_signal(lambda: self._events.put(None)):
            if self._wait_until_recorded(offer):
                offer = self._lease.offer or offer
                while self._show_events(RENEW_SECONDS):
                    self._lease.renew()
            self._withdraw_and_drain()
        return {"offer": msgspec.to_builtins(offer), "done": self._done, "failed": self._failed}

    def _wait_until_recorded(self, offer: Offer) -> bool:
        """Wait until a committee has recorded the offer, and show it. False if the user stops
        first."""
        warn_at = time.monotonic() + WARN_AFTER_SECONDS
        while self._lease.offer is None or not self._lease.offer.committees:
            if self._lease.offer and (self._lease.offer.on_trial or self._lease.offer.obstacle):
                warn_at = max(warn_at, time.monotonic() + WARN_AFTER_SECONDS)
            if time.monotonic() > warn_at:
                hint("no committee has recorded the offer yet: see `econode status`", self._as_json)
                warn_at = float("inf")
            if not self._show_events(FAST_RENEW_SECONDS):
                return False
            self._lease.renew()
        pairs = [
            ("offered", f"{offer.name}, version {offer.version}"),
            ("id", offer.id),
            ("price", _describe_price(offer, self._lease.takes_files)),
            ("results", describe_verification(offer.verification, offer.tolerance is not None)),
        ]
        show(None, False, lambda: [] if self._as_json else render_pairs(pairs))
        hint("Ctrl-C withdraws it", self._as_json)
        return True

    def _show_events(self, seconds: float) -> bool:
        """Print finished runs for `seconds`. Returns False once the user has stopped the
        command."""
        until = time.monotonic() + seconds
        while True:
            try:
                ended = self._events.get(timeout=max(0.0, until - time.monotonic()))
            except Empty:
                return True
            if ended is None:
                return False
            self._show(ended)

    def _show(self, ended: FinishedCall) -> None:
        outcome = _describe_outcome(ended) + (
            f" for {ended.items} inputs" if ended.items > 1 else ""
        )
        offer = self._lease.offer
        if offer is not None and offer.on_trial and not offer.committees:
            outcome += ", repeated to compare"
        elif ended.failure:
            self._failed += 1
        else:
            self._done += ended.items
        label = shorten(ended.task) or "judged"
        line = (
            f"{time.strftime('%H:%M:%S')}  {label:<12}  {ended.input_bytes} bytes in, {outcome}"
            f"  ({ended.seconds:.2f} s)"
        )
        show(None, False, lambda: [] if self._as_json else [" ".join(line.splitlines())])

    def _withdraw_and_drain(self) -> None:
        """Withdraw the offer, and wait for the tasks under way."""
        under_way = self._lease.withdraw()
        if under_way:
            hint(
                f"withdrawn; finishing {under_way} running tasks. Press Ctrl-C again to leave them"
                " to other agents",
                self._as_json,
            )
        while under_way:
            self._show_events(FAST_RENEW_SECONDS)
            under_way = self._lease.withdraw()
        self._show_events(0.0)
        hint("withdrawn", self._as_json)


def _describe_price(offer: Offer, takes_files: bool) -> str:
    if offer.strategy not in SHIPPED_STRATEGIES:
        return "set by your code for each job"
    price = f"at least {format_count(offer.price, 'credit')} a task"
    if offer.per_second:
        price = f"{offer.per_second:g} credits a second of run time"
    rates = {"KiB": offer.price_per_kib, "whole MiB": offer.price_per_mib}
    charged_input = "input that is not a file" if takes_files else "its input"
    price += "".join(
        f", and {rate} for each {unit} of {charged_input}" for unit, rate in rates.items() if rate
    )
    if takes_files:
        price += "; the size of a file adds nothing"
    return price


def _describe_outcome(ended: FinishedCall) -> str:
    if ended.rejection:
        return f"input rejected: {ended.failure}"
    if ended.limit:
        return f"failed: {ended.failure}; raise it with --limit {ended.limit}=VALUE"
    if ended.failure:
        return f"failed: {ended.failure}"
    return f"{ended.output_bytes} bytes out"
