"""Keeps the node's record of a job: its name, budget, progress and tasks.

`JobAttempt` is used by the program that runs the job. `AsyncJobs` is the client `node.jobs`.

A job is all tasks of one `map`, submission, graph or Executor. A job with a key can be resumed: a
later attempt (run of the program) reuses the tasks that earlier attempts opened.
"""

import time
import uuid
import warnings
from base64 import b64decode
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple
from urllib.parse import quote

from econode import responses
from econode.client.caller import ApiCaller
from econode.client.namespace import Namespace
from econode.errors import Refused

MARK_BYTES = 16
_PATH = "/v1/jobs"
_NAME_CHARS = 100
_REASON_CHARS = 500
_REPORT_INTERVAL_S = 2.0


class InputLocation(NamedTuple):
    """Where an earlier attempt put an input: the task's id, the input's index in that task, and the
    task's number of inputs."""

    task: str
    number: int
    items: int


def warn(text: str) -> None:
    with suppress(Warning):  # a warning turned into an error would abandon the open tasks
        warnings.warn(text, stacklevel=1)


class JobAttempt:
    """One attempt at a job. `order` has the fields of `POST /v1/jobs`.

    `open` fills `earlier_tasks` with the tasks of earlier attempts that had the same key, by the
    digests (marks) of their inputs. `status` is the node's latest description of the job.
    """

    def __init__(
        self, caller: ApiCaller, on_warning: Callable[[str], None] = warn, **order: Any
    ) -> None:
        self._caller = caller
        self.tell = on_warning
        self.order = order
        self.run = uuid.uuid4().hex
        self.status: Any = None
        self.earlier_tasks: dict[bytes, InputLocation] = {}
        self._reported_s = time.monotonic()

    @property
    def remaining_budget(self) -> int | None:
        """The remaining budget at the last report; None without a budget."""
        budget = self.status["budget"] if self.status else None
        return None if budget is None else max(0, budget - self.status["paid"])

    async def open(self) -> None:
        """Register the attempt with the node, once, and load its earlier tasks. Raises Error."""
        if self.status:
            return
        name = self.order["name"][:_NAME_CHARS].encode(errors="replace").decode()
        body = {**self.order, "name": name, "run": self.run}
        status = await self._caller.ask_json("POST", _PATH, body=body)
        params = {"resumable": True, "limit": 1_000, "cursor": "0" if status["tasks"] else None}
        outdated: set[bytes] = set()
        while params["cursor"]:
            page = await self._caller.ask_json("GET", f"{_PATH}/{status['id']}/tasks", params)
            for task in page["tasks"]:
                for index, mark in enumerate(_split_marks(task)):
                    self.earlier_tasks[mark] = InputLocation(task["id"], index, task["items"])
            outdated.update(mark for task in page["outdated"] for mark in _split_marks(task))
            params["cursor"] = page["next"]
        if count := len(outdated - self.earlier_tasks.keys()):
            self.tell(
                f"{count} of this job's inputs ran with another version of the capability: they"
                " run and are paid again, and their earlier results are not used"
            )
        self.status = status

    def make_report_due(self) -> None:
        self._reported_s = time.monotonic() - _REPORT_INTERVAL_S

    async def report(self, *, closed: bool = False, **counts: int | str | None) -> None:
        """Report progress to the node, if a report is due. Raises Error if it is unreachable."""
        if self.status and (closed or time.monotonic() >= self._reported_s + _REPORT_INTERVAL_S):
            fields = {
                name: _shorten_reason(value) if isinstance(value, str) else value
                for name, value in counts.items()
            }
            self._reported_s = time.monotonic()
            body = {"run": self.run, "closed": closed, **fields}
            with suppress(Refused):  # the next request to open tasks is refused too, and says why
                self.status = await self._caller.ask_json("PUT", _PATH, body=body)


def _split_marks(task: dict[str, Any]) -> list[bytes]:
    marks = b64decode(task["marks"])
    return [marks[index * MARK_BYTES : (index + 1) * MARK_BYTES] for index in range(task["items"])]


def _shorten_reason(reason: str) -> str:
    """Shorten an exception's text for the node, and replace any surrogates in it."""
    return reason[:_REASON_CHARS].encode(errors="replace").decode()


class AsyncJobs:
    """Async client of a node's jobs, as `node.jobs`. A job is all tasks of one `map`,
    submission, graph or Executor."""

    def __init__(self, caller: ApiCaller) -> None:
        self._caller = caller

    async def list(self, *, limit: int = 100, cursor: str | None = None) -> responses.JobPage:
        """List the jobs of the last 30 days.

        Args:
            limit: The most jobs on the page. Default: 100.
            cursor: The `next` of the previous page. Default: the first page.

        Returns:
            A page of jobs, the newest first.
        """
        params = {"limit": limit, "cursor": cursor}
        page: responses.JobPage = await self._caller.ask_json("GET", _PATH, params)
        return page

    async def get(self, job: str) -> responses.JobShown:
        """Read a job's progress and cost.

        Args:
            job: The job's id, or a unique prefix of it.

        Returns:
            The job.
        """
        response: responses.JobShown = await self._caller.ask_json(
            "GET", f"{_PATH}/{quote(job, '')}"
        )
        return response

    async def cancel(self, job: str) -> responses.JobShown:
        """Cancel a job. Tasks that sellers have begun cost a share of their price.

        Args:
            job: The job's id, or a unique prefix of it.

        Returns:
            The job, whose tasks may not all have ended yet.
        """
        path = f"{_PATH}/{quote(job, '')}/cancel"
        response: responses.JobShown = await self._caller.ask_json("POST", path)
        return response


jobs = Namespace(AsyncJobs)
