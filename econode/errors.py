"""The client's exceptions. Each states what went wrong, where, and what to do about it."""

import copyreg
import json
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from econode.exec.summary import Summary

TYPE_PREFIX = "urn:econode:problem:"
MORE_CREDITS = (
    "to get credits, earn them (`econode share on`, `econode serve`), or have a partner send some"
    " (`econode stake transfer`); `econode stake show` has the balances"
)
_OLDER_NODE_REMEDY = (
    "if the node's release is older than this client's, upgrade the node and restart it"
)


class Error(Exception):
    """Base class of the client's exceptions. The constructor's arguments become attributes.

    Args:
        type_: A stable identifier for programs to test, such as `"not-running"`. The attribute is
            called `type`.
        detail: A description of what went wrong.
        where: The argument, file, URL or object that the error concerns. Default: empty.
        remedy: Advice on how to fix the error. Default: empty.
    """

    def __init__(self, type_: str, detail: str, where: str = "", remedy: str = "") -> None:
        super().__init__(detail)
        self.type = type_
        self.detail = detail
        self.where = where
        self.remedy = remedy

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle and copy the error by its attributes, since `args` lacks the constructor's
        arguments."""
        return copyreg.__newobj__, (type(self), *self.args), vars(self)  # type: ignore[attr-defined]

    def __str__(self) -> str:
        location = f" ({self.where})" if self.where else ""
        return f"{self.detail}{location}" + (f"; {self.remedy}" if self.remedy else "")


class NotRunning(Error):
    """The node is unreachable, so the request was not sent. Has the attributes of `Error`."""


class NoAnswer(Error):
    """A request was sent, but its response was lost or late. The request may have taken effect.

    Retry the call with `key=error.key`, so that it takes effect only once.

    Args:
        detail: A description of what went wrong.
        where: The URL or the actor that did not respond.
        key: The request's idempotency key. None if the request changes nothing, or has opened the
            tasks of several `run`s without a key: `econode task list` then shows what it did.
        is_late: True for a timeout, False for a lost connection. Default: False.
    """

    def __init__(self, detail: str, where: str, key: str | None, is_late: bool = False) -> None:
        remedy = f"repeat the call with key={key!r}: it is not done twice" if key else "try again"
        super().__init__("no-answer", detail, where, remedy)
        self.key = key
        self.is_late = is_late


class Refused(Error):
    """The node rejected a request. The constructor's arguments become the exception's attributes.

    Args:
        status: The HTTP status of the response.
        type_: A stable identifier for programs to test, such as `"insufficient-credits"`. The
            attribute is called `type`.
        detail: The reason for the rejection.
        where: The field or object that the rejection concerns; may be empty.
        remedy: Advice on how to fix the request; may be empty.
    """

    def __init__(self, status: int, type_: str, detail: str, where: str, remedy: str) -> None:
        super().__init__(type_, detail, where, remedy)
        self.status = status


class CommandFailed(Error):
    """Econode could not run a command, has stopped it, or could not deliver all its results.

    A command that merely exits with another code than 0 does not raise this. The arguments become
    attributes.

    Args:
        summary: The job, its cost, and the files that have arrived all the same.
        stdout: The output so far, if it was captured. Default: None.
        stderr: The standard error so far, if it was captured. Default: None.
    """

    def __init__(self, summary: "Summary", stdout: Any = None, stderr: Any = None) -> None:
        assert summary.error is not None
        error = summary.error
        super().__init__(error["type"], error["detail"], error["where"], error["remedy"])
        self.summary = summary
        self.stdout = stdout
        self.stderr = stderr


class TaskFailed(Error):
    """A task ended without a valid result.

    Args:
        task: The task's id. Empty for an input of `map` that never became a task.
        detail: The reason for the failure.
        code: A stable identifier of that reason for programs to test, such as `"no-bid"` or
            `"seller-silent"`. `InputRejected` has the capability's own code here. Default:
            `"other"`.
    """

    def __init__(self, task: str, detail: str, code: str = "other") -> None:
        # Shorten the id's 64 digits, but keep a suffix that names one input of a pack.
        where = task if task.startswith("call-") else task and f"task {task[:16]}{task[64:]}"
        super().__init__("task-failed", detail, where)
        self.task = task
        self.code = code


class InputRejected(TaskFailed):
    """The program that ran a task rejected its input, and so did a second seller if one was tried.

    Args:
        task: The task's id.
        detail: The reason for the rejection.
        code: The exception class, exit code or HTTP status with which the capability rejected the
            input, such as `"KeyError"`, `"exit 2"` or `"http 422"`.
    """

    def __init__(self, task: str, detail: str, code: str) -> None:
        super().__init__(task, detail, code)


class NotAccepted(TaskFailed):
    """The function `accept` has refused a result. The constructor's arguments become attributes.

    Args:
        task: The id of the task or the call.
        detail: What became of the payment.
        seller: The PeerId of the agent whose result it was.
        price: The result's price, in credits.
    """

    def __init__(self, task: str, detail: str, seller: str, price: float) -> None:
        super().__init__(task, detail, "not-accepted")
        self.seller = seller
        self.price = price


class BadInput(ValueError):
    """Raise this in a function that you sell, if it is certain that the input is bad.

    The buyer then gets `InputRejected` with the code `"BadInput"` at once. After any other
    exception, which may be an outage, its node first tries a second seller.
    """


class NotReproducible(TaskFailed):
    """Runs of a task with a tolerance differ beyond it, and no result has a majority. The runs were
    paid. The constructor's arguments become attributes.

    Args:
        task: The task's id.
        detail: The reason for the failure.
        executor: The PeerId of the agent that ran the task.
        disputed: True if a verifier contradicts the result of this input. False if that happened to
            another input of its pack, and this one is not confirmed.
        difference: How a verifier's result for this input differs; empty if that is not known.
        output: The executor's result, which may be wrong; None if it has none that can be read.
        outvoted: The PeerIds of the agents whose results for the task lost a vote.
    """

    def __init__(
        self,
        task: str,
        detail: str,
        executor: str,
        disputed: bool,
        difference: str,
        output: bytes | None,
        outvoted: tuple[str, ...],
    ) -> None:
        super().__init__(task, detail, "not-reproducible")
        self.type = "not-reproducible"
        self.remedy = "give random numbers a seed, raise the tolerance, or run it on another agent"
        self.executor = executor
        self.disputed = disputed
        self.difference = difference
        self.output = output
        self.outvoted = outvoted


class FunctionFailed(Error):
    """A call of an `Executor` failed: the function raised an exception of its own class, or gave no
    readable result. If it raised, the traceback is this exception's `__cause__`.

    Args:
        detail: The exception's type and message, or the reason why there is no result.
    """

    def __init__(self, detail: str) -> None:
        super().__init__("function-failed", detail)


class LeaseLost(Error):
    """A program lost its lease (the expiring claim on a lock, a leadership or a one-time job) while
    it was still working.

    Args:
        name: The name of the lock, election or job.
        detail: The reason why the lease was lost.
    """

    def __init__(self, name: str, detail: str) -> None:
        super().__init__("lease-lost", detail, where=f"lease {name}")
        self.name = name


class ActorFailed(Error):
    """An actor's method raised an exception or could not run. The actor's state is unchanged.

    Args:
        actor: The actor's address.
        detail: The reason for the failure.
    """

    def __init__(self, actor: str, detail: str) -> None:
        super().__init__("actor-failed", detail, where=f"actor {actor}")
        self.actor = actor


class GraphFailed(Error):
    """A graph of tasks failed or was cancelled before it produced its results.

    Args:
        graph: The graph's id.
        detail: The reason for the failure.
    """

    def __init__(self, graph: str, detail: str) -> None:
        remedy = f"inspect its steps: econode graph show {graph[:12]}"
        super().__init__("graph-failed", detail, where=f"graph {graph[:16]}", remedy=remedy)
        self.graph = graph


def require_field(response: Any, name: str) -> Any:
    """Return a field of the node's response. Raises Refused if an older node has left it out."""
    if name not in response:
        detail = f"expected the field `{name}` in the node's response, got none"
        raise Refused(400, "node-too-old", detail, "", _OLDER_NODE_REMEDY)
    return response[name]


def read_refusal(status: int, content: bytes) -> Refused:
    """Convert an HTTP error response to `Refused`, even if a proxy or another program sent it."""
    try:
        document = json.loads(content)
    except ValueError:
        document = None
    is_from_node = isinstance(document, dict) and str(document.get("type", "")).startswith(
        TYPE_PREFIX
    )
    if not is_from_node:
        detail = f"expected an Econode node's response, got status {status} from another program"
        return Refused(status, "unexpected-answer", detail, "", "check the node's address")
    fields = {key: str(document.get(key, "")) for key in ("type", "detail", "where", "remedy")}
    type_ = fields.pop("type").removeprefix(TYPE_PREFIX)
    is_unknown_route = status in (404, 405) and "openapi.json" in fields["remedy"]
    if is_unknown_route or "unknown field" in fields["detail"]:
        fields["remedy"] = "; ".join(filter(None, (fields["remedy"], _OLDER_NODE_REMEDY)))
    return Refused(status, type_, **fields)
