"""`econode.capability`: offers a function of this program to the network while the program runs."""

import ctypes
import functools
import hashlib
import logging
import os
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from typing import Any, Generic, Literal, ParamSpec, TypeVar

from econode.connection import Connection
from econode.errors import Error
from econode.node import Node
from econode.runs import get_control
from econode.serving import Host, RunFailed, attempt, call, name_capability, read_specification

RENEW_S = 1.0
"""Between two renewals of the offer, which ends by itself after a few seconds without any."""
TRIAL_S = 0.1
"""The same while the node compares its results with those of recent tasks."""
SAMPLE = b"to be or not to be\n"
LIMITS = ("wall_s", "input_bytes_max", "output_bytes_max")
"""The keys of [limits] that can hold for a thread. The others hold for whole processes."""

P = ParamSpec("P")
R = TypeVar("R", bound=str | bytes)


class RunCancelled(BaseException):
    """Raised in the thread of a run that the node needs no longer, as Ctrl-C raises
    KeyboardInterrupt. A call into C code ends first."""


def _call_until_cancelled(function: Callable[..., Any], data: bytes) -> bytes:
    """A late RunCancelled arrives while the block is left, never after it. It must not be
    withdrawn with NULL: Python 3.11 then hangs in any debugger or coverage tool."""
    thread, raise_in = (
        ctypes.c_ulong(threading.get_ident()),
        ctypes.pythonapi.PyThreadState_SetAsyncExc,
    )
    with get_control().stopped_by(lambda: raise_in(thread, ctypes.py_object(RunCancelled))):
        return call(function, data)


class _ErrorCopier:
    """Stands in for sys.stderr, and copies what the thread of a run writes into that run's log."""

    def __init__(self, stream: Any) -> None:
        self.stream = stream

    def write(self, text: str) -> Any:
        get_control().errors.write(text.encode(errors="replace"))
        return self.stream.write(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.stream, name)


@contextmanager
def _copying_errors() -> Iterator[None]:
    if sys.stderr is None or isinstance(sys.stderr, _ErrorCopier):
        yield
        return
    sys.stderr = copier = _ErrorCopier(sys.stderr)
    try:
        yield
    finally:
        if sys.stderr is copier:
            sys.stderr = copier.stream


class Capability(Generic[P, R]):
    """A function that is called as before, and can be offered. Its tasks run in threads of this
    process, at most `jobs` at once, and get what it has loaded."""

    def __init__(self, function: Callable[P, R], terms: dict[str, Any], sample: bytes) -> None:
        self._function, self._sample, self._warning = function, sample, ""
        self._terms = {
            "name": name_capability(function),
            "specification": read_specification(function),
            **{name: value for name, value in terms.items() if value is not None},
        }
        functools.update_wrapper(self, function)

    def __call__(self, *arguments: P.args, **named: P.kwargs) -> R:
        return self._function(*arguments, **named)

    def serve(self, home: str | os.PathLike[str] | None = None) -> None:
        """Offer it until Ctrl-C."""
        with suppress(KeyboardInterrupt), self.offered(home):
            threading.Event().wait()

    @contextmanager
    def offered(self, home: str | os.PathLike[str] | None = None) -> Iterator[dict[str, Any]]:
        """Offer it through the node that runs on `home`, on this machine, for the time of the
        block, which gets the terms; then finish what is under way. Raises Error for a function that
        cannot run, and for what the node refuses."""
        run = functools.partial(_call_until_cancelled, self._function)
        tried = attempt(run, self._sample)
        if isinstance(tried, RunFailed):
            remedy = "correct it, or give a sample that it takes"
            raise Error("cannot-serve", f"it makes nothing of the sample: {tried}", remedy=remedy)
        host = Host(run, jobs=self._terms["jobs"])
        host.start()
        with closing(host), _copying_errors(), Connection(home, None, None, "main") as node:
            offer = self._renew(node, host)
            # A node that is started again must not choose anew how results are checked.
            self._terms["verification"] = offer["verification"]
            if "on_trial" in offer:  # else the node is older, and refuses the field
                digests = (hashlib.sha256(each).hexdigest() for each in (self._sample, tried))
                self._terms["sample"] = dict(zip(("input", "output"), digests, strict=True))
            while offer.get("on_trial"):
                threading.Event().wait(TRIAL_S)
                offer = self._renew(node, host)
            ending = threading.Event()
            renewing = threading.Thread(
                target=self._keep_offered, args=(home, host, ending), daemon=True
            )
            renewing.start()
            try:
                yield offer
            finally:
                ending.set()
                renewing.join()
                self._withdraw(node)

    def _renew(self, node: Node, host: Host) -> dict[str, Any]:
        body = {**self._terms, "port": host.port, "secret": host.secret}
        offer = node.ask("POST", "/v1/offers", body=body)
        host.adopt_limits(offer.get("limits", {}))
        said, self._warning = self._warning, offer.get("obstacle") or offer.get("warning", "")
        if self._warning and self._warning != said:
            logging.getLogger("econode").warning("%s", self._warning)
        return offer

    def _keep_offered(
        self, home: str | os.PathLike[str] | None, host: Host, ending: threading.Event
    ) -> None:
        while not ending.wait(RENEW_S):
            with suppress(Error), Connection(home, None, None, "main") as node:  # it is away now
                self._renew(node, host)

    def _withdraw(self, node: Node) -> None:
        """Take no more work, and finish what is under way."""
        with suppress(Error):  # nothing is under way, or the node is away
            while node.ask("DELETE", f"/v1/offers/{self._terms['name']}")["under_way"]:
                threading.Event().wait(RENEW_S)


def capability(
    function: Callable[P, R] | None = None,
    *,
    name: str | None = None,
    version: str = "1",
    price: int | None = None,
    verification: Literal["exact", "accepted", "votes"] | None = None,
    answers: str | None = None,
    jobs: int = 1,
    sample: bytes = SAMPLE,
    limits: Mapping[str, float] | None = None,
) -> Any:
    """Make a function from text or bytes to text or bytes one that can be offered:

        @econode.capability(price=5)
        def count_words(text: str) -> str: ...

        count_words.serve()

    The terms mean what they do for `econode serve`. It is tried with `sample` first. `limits`
    holds any of wall_s, input_bytes_max and output_bytes_max, in seconds and bytes."""
    for key in set(limits or ()).difference(LIMITS):
        raise Error(
            "invalid-option",
            f"expected limits among {', '.join(LIMITS)}, got {key!r}",
            where="limits",
            remedy="limits of memory, CPU and files hold for whole processes: offer the function "
            "with `econode serve MODULE:FUNCTION --limit KEY=VALUE`",
        )
    terms: dict[str, Any] = {"name": name, "version": version, "price": price, "jobs": jobs}
    terms |= {
        "verification": verification,
        "answers": answers,
        "limits": dict(limits) if limits else None,
    }

    def wrap(function: Callable[P, R]) -> Capability[P, R]:
        return Capability(function, terms, sample)

    return wrap if function is None else wrap(function)
