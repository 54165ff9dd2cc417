"""`econode.capability`: offers a function of this program to the network while the program runs."""

import ctypes
import functools
import hashlib
import logging
import os
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from typing import TYPE_CHECKING, Any, Generic, Literal, ParamSpec, TypeVar

from econode.agents.contract import read_contract
from econode.agents.functions import TaskFunction
from econode.agents.pricing import BY_PROGRAM, SHIPPED_STRATEGIES, PriceFunction
from econode.agents.runs import get_control
from econode.agents.serving import (
    FunctionServer,
    Run,
    RunFailed,
    attempt,
    name_capability,
    read_specification,
)
from econode.connection import Connection
from econode.errors import Error, require_field
from econode.node import Node
from econode.work import Input, read_input

if TYPE_CHECKING:
    from econode.agents.loops import Loop

RENEW_S = 1.0
"""Seconds between two renewals of an offer, which expires after a few seconds without one."""
TRIAL_S = 0.1
"""Seconds between two renewals of an offer while it is on trial, that is, while the node tests the
function on recent tasks before it publishes the offer."""
SAMPLE = b"to be or not to be\n"
"""The default input on which a function of text or bytes is tested before it is offered."""
LIMITS = ("wall_s", "input_bytes_max", "output_bytes_max")
"""The keys of [limits] that can be enforced for a thread. The other keys need a whole process."""

P = ParamSpec("P")
R = TypeVar("R")


class RunCancelled(BaseException):
    """Raised inside a running function when the node no longer needs its result.

    Like KeyboardInterrupt, the exception arrives only after a running call into C code returns.
    """


def _call_until_cancelled(run: Run, data: bytes) -> bytes:
    """Call the function that runs a task, raising RunCancelled in its thread if the node cancels
    the run.

    If the cancellation comes just as the function returns, the exception is raised while the `with`
    block exits, and never afterwards. Do not clear a pending exception by passing NULL to
    `PyThreadState_SetAsyncExc`: Python 3.11 then hangs under debuggers and coverage tools.
    """
    thread = ctypes.c_ulong(threading.get_ident())
    raise_in = ctypes.pythonapi.PyThreadState_SetAsyncExc
    with get_control().stopped_by(lambda: raise_in(thread, ctypes.py_object(RunCancelled))):
        return run(data)


class _StderrTee:
    """A replacement for sys.stderr that also copies each run's output into that run's log."""

    def __init__(self, stream: Any) -> None:
        self.stream = stream

    def write(self, text: str) -> Any:
        get_control().errors.write(text.encode(errors="replace"))
        return self.stream.write(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.stream, name)


@contextmanager
def _tee_stderr() -> Iterator[None]:
    if sys.stderr is None or isinstance(sys.stderr, _StderrTee):
        yield
        return
    sys.stderr = copier = _StderrTee(sys.stderr)
    try:
        yield
    finally:
        if sys.stderr is copier:
            sys.stderr = copier.stream


class Offered:
    """An offer that lasts for a `with` or an `async with` block."""

    def __init__(
        self, open_: Callable[["Loop | None"], AbstractContextManager[dict[str, Any]]]
    ) -> None:
        self._open = open_
        self._stack = ExitStack()

    def __enter__(self) -> dict[str, Any]:
        return self._stack.enter_context(self._open(None))

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    async def __aenter__(self) -> dict[str, Any]:
        import anyio

        from econode.agents.loops import get_running_loop

        opened = self._open(get_running_loop())
        entered = threading.Event()

        def enter() -> dict[str, Any]:
            try:
                return self._stack.enter_context(opened)
            finally:
                entered.set()

        def undo() -> None:
            entered.wait()
            self._stack.close()

        try:
            return await anyio.to_thread.run_sync(enter)
        except anyio.get_cancelled_exc_class():  # asyncio cancels the wait, and not the thread
            threading.Thread(target=undo, daemon=True).start()
            raise

    async def __aexit__(self, *_: object) -> None:
        import anyio

        with anyio.CancelScope(shield=True):
            await anyio.to_thread.run_sync(self._stack.close)


class Capability(Generic[P, R]):
    """A function decorated with `econode.capability`. Call it as usual, or offer it to the network.

    Its tasks run in this process, so they share loaded models and other state: a plain function in
    threads, and an async one on one event loop.

    Args:
        function: The function to wrap.
        terms: The offer's fields, such as `price` and `jobs`; `econode.capability` builds them.
        sample: The input on which the function is tested before it is offered, as for
            `econode.capability`.
        price: The function that names each job's price. Default: the price is in `terms`.
    """

    def __init__(
        self,
        function: Callable[P, R],
        terms: dict[str, Any],
        sample: Input,
        price: PriceFunction | None = None,
    ) -> None:
        self._function = function
        self._price = price
        try:
            contract = read_contract(function)
        except TypeError as error:
            remedy = "use text, bytes, JSON's types, dataclasses or pydantic models"
            where = getattr(function, "__name__", "")
            raise Error("cannot-serve", str(error), where=where, remedy=remedy) from None
        default_sample = SAMPLE if contract.schemas.input is None else None
        self._sample = default_sample if sample is None else read_input(sample)
        self._warning = ""
        self._terms = {
            "name": name_capability(function),
            "specification": read_specification(function, contract),
            **{name: value for name, value in terms.items() if value is not None},
        }
        functools.update_wrapper(self, function)

    def __call__(self, *arguments: P.args, **named: P.kwargs) -> R:
        return self._function(*arguments, **named)

    def serve(self, home: str | os.PathLike[str] | None = None) -> None:
        """Offer the function to the network until Ctrl-C.

        Args:
            home: The home directory of a node that runs on this machine. Default: `$ECONODE_HOME`,
                or else `~/.econode`.

        Raises:
            Error: The function fails on its sample input, or the node is down or refuses the offer.
        """
        with suppress(KeyboardInterrupt), self.offered(home):
            threading.Event().wait()

    def offered(self, home: str | os.PathLike[str] | None = None) -> "Offered":
        """Offer the function to the network for the duration of a `with` or `async with` block.

        At the end of the block, the offer is withdrawn and tasks in progress are finished. With
        `async with`, an async function runs on the caller's loop, beside the clients opened there.

        Args:
            home: The home directory of a node that runs on this machine. Default: `$ECONODE_HOME`,
                or else `~/.econode`.

        Returns:
            A context manager. Its value is the offer as the node accepted it, with its `name`,
            `price` and `verification`.

        Raises:
            Error: The function fails on its sample input, or the node is down or refuses the offer.
        """
        return Offered(functools.partial(self._offer, home))

    def _try_sample(self, run: Run) -> None:
        if self._sample is None:
            if not {"verification", "answers", "tolerance"} & self._terms.keys():
                self._terms["verification"] = "accepted"  # no bond rests on untested code
            return
        sample_output = attempt(run, self._sample)
        if isinstance(sample_output, RunFailed):
            detail = f"the function failed on the sample input: {sample_output}"
            remedy = "fix the function, or pass sample=... with an input that it accepts"
            raise Error("cannot-serve", detail, remedy=remedy)
        digests = (hashlib.sha256(data).hexdigest() for data in (self._sample, sample_output))
        self._terms["sample"] = dict(zip(("input", "output"), digests, strict=True))

    @contextmanager
    def _offer(
        self, home: str | os.PathLike[str] | None, loop: "Loop | None"
    ) -> Iterator[dict[str, Any]]:
        run = functools.partial(_call_until_cancelled, TaskFunction(self._function, loop))
        self._try_sample(run)
        host = FunctionServer(run, price=self._price, jobs=self._terms["jobs"])
        host.start()
        with (
            closing(host),
            _tee_stderr(),
            Connection(home, url=None, token=None, committee="main") as node,
        ):
            offer = self._renew(node, host)
            # Keep the node's choice of how results are verified, so that it does not choose
            # differently after a restart.
            self._terms["verification"] = offer["verification"]
            while offer["on_trial"]:
                threading.Event().wait(TRIAL_S)
                offer = self._renew(node, host)
            stop_renewing = threading.Event()
            renewal_thread = threading.Thread(
                target=self._keep_offered, args=(home, host, stop_renewing), daemon=True
            )
            renewal_thread.start()
            try:
                yield offer
            finally:
                stop_renewing.set()
                renewal_thread.join()
                self._withdraw(node)

    def _renew(self, node: Node, host: FunctionServer) -> dict[str, Any]:
        body = {**self._terms, "port": host.port, "secret": host.secret}
        offer = node.ask("POST", "/v1/offers", body=body)
        host.adopt_limits(require_field(offer, "limits"))
        previous_warning = self._warning
        self._warning = offer["obstacle"] or offer["warning"]
        if self._warning and self._warning != previous_warning:
            logging.getLogger("econode").warning("%s", self._warning)
        return offer

    def _keep_offered(
        self,
        home: str | os.PathLike[str] | None,
        host: FunctionServer,
        stop_renewing: threading.Event,
    ) -> None:
        while not stop_renewing.wait(RENEW_S):
            # The node may be down.
            with suppress(Error), Connection(home, url=None, token=None, committee="main") as node:
                self._renew(node, host)

    def _withdraw(self, node: Node) -> None:
        """Stop offering the function to the network, and wait until the tasks in progress have
        finished."""
        with suppress(Error):  # no task is in progress, or the node is unreachable
            while node.ask("DELETE", f"/v1/offers/{self._terms['name']}")["under_way"]:
                threading.Event().wait(RENEW_S)


def _make_price_terms(price: object, cost: int | None) -> dict[str, Any]:
    """The offer's fields for the arguments `price` and `cost`. Raises Error."""
    if callable(price):
        return {"strategy": BY_PROGRAM, "price": cost}
    if price in SHIPPED_STRATEGIES:
        return {"strategy": price, "price": cost}
    if not (price is None or isinstance(price, int)):
        names = ", ".join(map(repr, SHIPPED_STRATEGIES))
        detail = f"expected whole credits, a function, or one of {names}, got {price!r}"
        raise Error("invalid-option", detail, where="price", remedy="write price=5 or price=my_bid")
    if cost is not None:
        detail = f"with a cost, expected a function or a strategy as the price, got {price!r}"
        raise Error("invalid-option", detail, where="cost", remedy="leave out the cost")
    return {"price": price}


def capability(
    function: Callable[P, R] | None = None,
    *,
    name: str | None = None,
    version: str = "1",
    price: int | PriceFunction | Literal["cost_plus", "truthful", "underbid"] | None = None,
    cost: int | None = None,
    verification: Literal["exact", "accepted", "votes"] | None = None,
    answers: str | None = None,
    jobs: int = 1,
    sample: Input = None,
    limits: Mapping[str, float] | None = None,
    buyers: Sequence[str] | None = None,
    tolerance: float | None = None,
) -> Any:
    """Decorate a function so that it can be offered to the network as paid work.

        @econode.capability(price=5)
        def count_words(text: str) -> str:
            return str(len(text.split()))

        count_words.serve()

    Args:
        function: The function, if the decorator is used without parentheses. It may be async, and a
            generator. Its annotations are its contract: text, bytes, JSON's types, dataclasses or
            pydantic models. Without one it takes bytes. An exception rejects the input. The first
            line of its docstring is published, and so are the JSON Schemas of its types.
            Default: return a decorator.
        name: The name that buyers ask for. Default: the function's name, with `-` for `_`.
        version: The capability's version; change it when the same input gives another result.
            Default: `"1"`.
        price: The asking price per task, in credits; or a function that gets a job and returns its
            price, or None to pass; or the name of a shipped strategy. Default: the price in the
            node's `[agent]` configuration.
        cost: Your cost of one run, in credits. A strategy bids from it, and a price function sees
            it as `job.cost`. Default: the price in the node's `[agent]` configuration.
        verification: How results are verified: other agents run the task again (`"exact"`), the
            buyer decides (`"accepted"`), or several agents vote (`"votes"`). Default: `"votes"`
            with `answers`, `"exact"` if other agents already offer the capability that way, and
            otherwise `"accepted"`.
        answers: The form of the answers that agents vote on: a list such as `"yes,no"`,
            `"number:0.5"` or `"text"`. Default: no voting.
        jobs: The maximum number of tasks that run at a time. Default: 1.
        sample: The input on which the function is tested before it is offered. Default: a short
            line of English for text and bytes; a function of other types is not tested.
        limits: Limits per task: `wall_s` in seconds, `input_bytes_max` and `output_bytes_max` in
            bytes. Default: the node's `[limits]` configuration.
        buyers: The PeerIds of the only accounts whose tasks are run or checked. Default: all.
        tolerance: By how much numbers in two results may differ, relative to their size, such as
            `1e-9`. Other agents then run a task again and compare, and nobody is fined. Default:
            none.

    Returns:
        A `Capability`, or a decorator that makes one if `function` is omitted.

    Raises:
        Error: `limits` has an unknown key, `price` or `cost` cannot be used, or the function has a
            type that cannot travel.
    """
    for key in set(limits or ()).difference(LIMITS):
        raise Error(
            "invalid-option",
            f"expected limits among {', '.join(LIMITS)}, got {key!r}",
            where="limits",
            remedy="memory, CPU and file limits apply to whole processes: offer the function "
            "with `econode serve MODULE:FUNCTION --limit KEY=VALUE`",
        )
    terms: dict[str, Any] = {"name": name, "version": version, "jobs": jobs}
    terms |= _make_price_terms(price, cost)
    terms |= {
        "verification": verification,
        "answers": answers,
        "tolerance": tolerance,
        "limits": dict(limits) if limits else None,
    }
    if buyers is not None:
        terms["buyers"] = [buyers] if isinstance(buyers, str) else list(buyers)

    def wrap(function: Callable[P, R]) -> Capability[P, R]:
        return Capability(function, terms, sample, price if callable(price) else None)

    return wrap if function is None else wrap(function)
