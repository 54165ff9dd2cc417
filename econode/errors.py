"""What can go wrong, in one form: `detail` says what, `where` says where, `remedy` what to do."""

import copyreg
import json
from typing import Any

TYPE_PREFIX = "urn:econode:problem:"


class Error(Exception):
    """Base of all errors of this package. `type` is a stable word for programs."""

    def __init__(self, type_: str, detail: str, where: str = "", remedy: str = "") -> None:
        super().__init__(detail)
        self.type = type_
        self.detail = detail
        self.where = where
        self.remedy = remedy

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle and copy by attributes: `args` does not hold what the constructors take."""
        return copyreg.__newobj__, (type(self), *self.args), vars(self)  # type: ignore[attr-defined]

    def __str__(self) -> str:
        place = f" ({self.where})" if self.where else ""
        return f"{self.detail}{place}" + (f"; {self.remedy}" if self.remedy else "")


class NotRunning(Error):
    """The node cannot be reached, and has not seen the request."""


class NoAnswer(Error):
    """The request was sent and its answer is lost, or late: it may have been carried out. Repeated
    with `key`, it is carried out once."""

    def __init__(self, detail: str, where: str, key: str | None, is_late: bool = False) -> None:
        remedy = f"repeat the call with key={key!r}: it is not done twice" if key else "ask again"
        super().__init__("no-answer", detail, where, remedy)
        self.key = key
        self.is_late = is_late


class Refused(Error):
    """The node refused the request. `status` is the answer's HTTP status."""

    def __init__(self, status: int, type_: str, detail: str, where: str, remedy: str) -> None:
        super().__init__(type_, detail, where, remedy)
        self.status = status


class TaskFailed(Error):
    """A task ended without a result that counts. `task` is its id; empty for an input of `map` that
    never became a task."""

    def __init__(self, task: str, detail: str) -> None:
        super().__init__("task-failed", detail, where=task and f"task {task[:16]}")
        self.task = task


class InputRejected(TaskFailed):
    """The capability rejected the input, so another attempt would fail, too. `code` is the class of
    its exception, its exit code or its HTTP status: "KeyError", "exit 2", "http 422"."""

    def __init__(self, task: str, detail: str, code: str) -> None:
        super().__init__(task, detail)
        self.code = code


class LeaseLost(Error):
    """A lease ended while its holder still worked. `name` is the lease's."""

    def __init__(self, name: str, detail: str) -> None:
        super().__init__("lease-lost", detail, where=f"lease {name}")
        self.name = name


class ActorFailed(Error):
    """An actor's method raised, or could not run. It changed nothing."""

    def __init__(self, actor: str, detail: str) -> None:
        super().__init__("actor-failed", detail, where=f"actor {actor}")
        self.actor = actor


class GraphFailed(Error):
    """A graph of tasks ended without its results. `graph` is its id."""

    def __init__(self, graph: str, detail: str) -> None:
        remedy = f"see what it did: econode graph show {graph[:12]}"
        super().__init__("graph-failed", detail, where=f"graph {graph[:16]}", remedy=remedy)
        self.graph = graph


def read_refusal(status: int, content: bytes) -> Refused:
    """The refusal in an answer; other programs' answers become one, too."""
    try:
        document = json.loads(content)
    except ValueError:
        document = None
    known = isinstance(document, dict) and str(document.get("type", "")).startswith(TYPE_PREFIX)
    if not known:
        detail = f"the answer has status {status} and is none of a node"
        return Refused(status, "unexpected-answer", detail, "", "see whether the address is right")
    told = {key: str(document.get(key, "")) for key in ("type", "detail", "where", "remedy")}
    type_ = told.pop("type").removeprefix(TYPE_PREFIX)
    return Refused(status, type_, **told)
