"""Makes a Python function available to a node for running tasks: loads the function, and serves it
over loopback HTTP.

A task with several inputs is called a pack; one request may carry many of its inputs.
"""

import contextlib
import difflib
import hmac
import importlib
import inspect
import secrets
import socket
import sys
import threading
import time
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from econode.agents import call_line
from econode.agents.calling import (
    DETAIL_CHARS_MAX,
    describe,
    make_output_failure,
    make_timeout_failure,
)
from econode.agents.calling import Run as Run
from econode.agents.calling import RunFailed as RunFailed
from econode.agents.calling import attempt as attempt
from econode.agents.contract import FunctionContract
from econode.agents.pricing import PriceFunction, ServedPrice
from econode.agents.runs import HIRER_HEADER, Control
from econode.formats.pack_format import decode_items, encode_items
from econode.formats.schema_line import join_specification

INPUT_BYTES_MAX = 64 << 20
REQUEST_SECONDS_MAX = 30.0
"""The socket timeout for reading the node's request or writing the response, in seconds."""
USER = "node"
"""The user name that the node sends with the secret, in HTTP basic authentication."""
JUDGE_PATH = "/judge"
PRICE_PATH = "/price"
TASK_HEADER = "Econode-Task"
"""Request header with the task's id, in hex."""
FAILURE_HEADER = "Econode-Failure"
"""Response header with the kind of failure, a value of `node.agents.work.executor.FailureReason`.
The body has the details."""
REJECTION_HEADER = "Econode-Rejection"
"""Response header with the rejection code, if a run failed because of its input."""
LIMIT_HEADER = "Econode-Limit"
"""Response header with the key of the limit that a failed run exceeded."""
LOG_PATH = "/log"
"""The route that returns a run's standard error. The request names the task in `TASK_HEADER`, and
the offset to start from in `LOG_HEADER`."""
LOG_HEADER = "Econode-Log"
"""Header with an offset in a run's standard error; in a response, the bytes written so far."""
PROGRESS_HEADER = "Econode-Progress"
"""Response header of LOG_PATH with the run's progress, in millionths."""
ITEMS_HEADER = "Econode-Items"
"""Request header with the number of inputs in the body, which is then a pack. In a response it is
the number of inputs that were run, and tells the node that this server takes packs."""
ITEMS_SECONDS, ITEMS_BYTES = 0.25, 1 << 20
"""A request with several inputs starts no further input once it has run for `ITEMS_SECONDS`, or has
produced `ITEMS_BYTES` of output."""
LOGS_MAX = 512
"""The number of runs whose standard error is kept for the node to fetch."""
LATE_SECONDS = 0.5
"""The node starts timing a run up to this many seconds before this server does."""


class CannotServe(Exception):
    """Raised when a function or tool cannot be offered. The message gives the reason."""


@dataclass(frozen=True, slots=True)
class FinishedCall:
    """A report on one finished call of the function that this process serves to the node.

    `task` is empty if the request was to judge a result. `failure` is empty on success. `rejection`
    and `limit` are copied from RunFailed. `items` is the number of inputs that the report sums up.
    """

    task: str
    input_bytes: int
    output_bytes: int
    seconds: float
    failure: str
    rejection: str | None = None
    limit: str | None = None
    items: int = 1


def load(target: str, folder: Path) -> Callable[..., Any]:
    """Import the function `module:function` from `folder` or from an installed package.

    Raises CannotServe if the import fails or the function does not exist.
    """
    module, _, name = target.partition(":")
    module = module.removesuffix(".py").replace("/", ".")
    if not module or not name.isidentifier():
        raise CannotServe(f"expected module:function, such as words:count_words, got {target!r}")
    if str(folder) not in sys.path:
        sys.path.insert(0, str(folder))
    try:
        loaded = importlib.import_module(module)
    except ModuleNotFoundError as error:
        if error.name and f"{module}.".startswith(f"{error.name}."):
            raise CannotServe(f"there is no Python module {error.name} in {folder}") from None
        raise CannotServe(
            f"{module} needs the module {error.name}, which {sys.executable} does not have"
        ) from None
    except BaseException as error:  # importing runs the user's code, which may raise anything
        raise CannotServe(f"{module} cannot be imported: {describe(error)}") from None
    function = getattr(loaded, name, None)
    if callable(function):
        return function  # type: ignore[no-any-return]
    matches = difflib.get_close_matches(
        name, [attribute for attribute in dir(loaded) if attribute[0] != "_"], n=1
    )
    suggestion = f"; did you mean {matches[0]}?" if matches else ""
    raise CannotServe(f"{getattr(loaded, '__file__', module)} has no function {name}{suggestion}")


def name_capability(function: Callable[..., Any]) -> str:
    """Derive the name under which a function is offered to the network from its Python name:
    `count_words` becomes `count-words`."""
    name: str = getattr(function, "__name__", type(function).__name__)
    return name.strip("_<>").replace("_", "-").lower()


def read_specification(function: Callable[..., Any], contract: FunctionContract) -> str:
    """Describe a function to buyers, by the first line of its docstring and by its types."""
    text = (inspect.getdoc(function) or "").partition("\n")[0].strip()
    return join_specification(contract.schemas._replace(text=text))


class FunctionServer:
    """An HTTP server on a free loopback port, through which the node calls a Python function to run
    tasks.

    Requests must carry `secret`. A run is cancelled when the node closes its connection.

    Args:
        run: Computes a task's result, for `POST /`. Called in a request's thread.
        judge: Scores another seller's result, for `POST /judge`. Default: no judging.
        price: Names a job's price, for `POST /price`. It takes none of the `jobs`. Default: none.
        jobs: The maximum number of runs at a time.
        tell: Receives a report on each finished request, in that request's thread.
    """

    def __init__(
        self,
        run: Run,
        judge: Run | None = None,
        *,
        price: PriceFunction | None = None,
        jobs: int = 1,
        tell: Callable[[FinishedCall], None] = lambda _: None,
    ) -> None:
        self.secret = secrets.token_urlsafe(24)
        self._functions_by_path = {"/": run} | ({} if judge is None else {JUDGE_PATH: judge})
        if price is not None:
            self._functions_by_path[PRICE_PATH] = ServedPrice(price).reply
        self._slots = threading.BoundedSemaphore(jobs)
        self._report = tell
        self._server = _Server(("127.0.0.1", 0), _Handler)
        self._server.host = self
        self.port: int = self._server.server_port
        self._is_started = False
        self._controls: dict[str, Control] = {}
        self._lock = threading.Lock()
        self._run_seconds_max = float("inf")
        self._output_bytes_max = INPUT_BYTES_MAX

    def adopt_limits(self, limits: Mapping[str, Any]) -> None:
        """Adopt the node's limits on a task's running time and result size, so that this server and
        the node agree on whether a task exceeded them."""
        self._run_seconds_max = limits.get("wall_s", self._run_seconds_max)
        self._output_bytes_max = limits.get("output_bytes_max", self._output_bytes_max)

    def start(self) -> None:
        self._is_started = True
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def close(self) -> None:
        """Stop the server. The results of runs in progress are not delivered."""
        if self._is_started:
            self._server.shutdown()  # would block forever if `start` was never called
        self._server.server_close()

    def is_node(self, authorization: str) -> bool:
        """Whether an `Authorization` header holds this server's secret."""
        expected = "Basic " + b64encode(f"{USER}:{self.secret}".encode()).decode()
        return hmac.compare_digest(authorization.encode(), expected.encode())

    def find(self, path: str) -> Run | None:
        """Return the function that is served at a URL path, or None."""
        return self._functions_by_path.get(path)

    def open_control(self, task: str) -> Control:
        """Create the object that holds a new run's log and progress (a `Control`), and keep it so
        that the node can fetch the log."""
        with self._lock:
            control = self._controls[task] = Control(task, hirer=task)
            if len(self._controls) > LOGS_MAX:
                del self._controls[next(iter(self._controls))]
        return control

    def get_control(self, task: str) -> Control | None:
        return self._controls.get(task)

    def drop_control(self, control: Control) -> None:
        with self._lock:
            if self._controls.get(control.task) is control:
                del self._controls[control.task]

    def answer(
        self, run: Run, data: bytes, task: str, control: Control | None = None
    ) -> bytes | RunFailed:
        """Run one task by calling `run` on its input, and return the result or the failure. Waits
        first if the maximum number of tasks is already running.

        The outcome is also reported to the `tell` callback.
        """
        outcome, report = self._run(run, data, task, control or Control(task))
        self._report(report)
        return outcome

    def call(self, data: bytes, control: Control) -> bytes | RunFailed:
        """Run a direct call, which a buyer makes without a task. Otherwise the same as `answer`."""
        return self.answer(self._functions_by_path["/"], data, control.task, control)

    def run_pack(self, run: Run, items: Sequence[bytes], control: Control) -> list[bytes]:
        """Run the inputs of a pack in order, until `ITEMS_SECONDS` or `ITEMS_BYTES` is reached.

        Returns a reply for each input that was run: `o` and the result, or `f` and the arguments of
        its `RunFailed` as JSON.

        The callback `tell` gets a report on each failure, and one report on all successful runs.
        """
        replies = []
        successes = []
        deadline = time.monotonic() + ITEMS_SECONDS
        size = 0
        for data in items:
            outcome, report = self._run(run, data, control.task, control)
            if isinstance(outcome, bytes):
                successes.append((report.input_bytes, report.output_bytes, report.seconds))
            else:
                self._report(report)
            replies.append(call_line.make_reply(outcome))
            size += len(replies[-1])
            if size > ITEMS_BYTES or time.monotonic() > deadline or control.is_cancelled:
                break
        if successes:
            input_bytes, output_bytes, seconds = map(sum, zip(*successes, strict=True))
            self._report(
                FinishedCall(
                    control.task, input_bytes, output_bytes, seconds, "", items=len(successes)
                )
            )
        return replies

    def _run(
        self, run: Run, data: bytes, task: str, control: Control
    ) -> tuple[bytes | RunFailed, FinishedCall]:
        queued = time.monotonic()
        with self._slots, control.as_current():
            began = time.monotonic()
            outcome = b"" if control.is_cancelled else attempt(run, data)
            ended = time.monotonic()
        if control.is_cancelled and ended - queued > self._run_seconds_max - LATE_SECONDS:
            outcome = make_timeout_failure(self._run_seconds_max)
        elif control.is_cancelled:
            outcome = RunFailed("crashed", "the node cancelled the run: its result is not needed")
        elif isinstance(outcome, bytes) and len(outcome) > self._output_bytes_max:
            outcome = make_output_failure(len(outcome), self._output_bytes_max)
        size = len(outcome) if isinstance(outcome, bytes) else 0
        input_bytes, output_bytes = control.file_sizes or (len(data), size)
        if isinstance(outcome, bytes):
            return outcome, FinishedCall(task, input_bytes, output_bytes, ended - began, "")
        failure = (str(outcome), outcome.rejection, outcome.limit)
        return outcome, FinishedCall(task, input_bytes, 0, ended - began, *failure)


_REFUSED = {FAILURE_HEADER: "refused"}


class _Server(ThreadingHTTPServer):
    host: FunctionServer
    daemon_threads = True
    request_queue_size = 128

    def handle_error(self, *_: Any) -> None:
        """Ignore a broken connection to the node. It means that the node stopped waiting for the
        response, which the node records in its own log."""


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    timeout = REQUEST_SECONDS_MAX
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        host = self.server.host
        if not host.is_node(self.headers.get("Authorization", "")):
            self._reply(401, b"only the node that holds this offer's secret may call it\n")
            return
        run = host.find(self.path)
        length = self.headers.get("Content-Length", "")
        if run is None:
            self._reply(404, b"unknown path: expected /, or /judge if the offer has a judge\n")
        elif not (length.isascii() and length.isdigit()):
            self._reply(411, b"the request needs a numeric Content-Length header\n")
        elif len(length) > 12 or int(length) > INPUT_BYTES_MAX:
            self._reply(
                413,
                f"expected at most {INPUT_BYTES_MAX} bytes, got {length[:20]}\n".encode(),
                _REFUSED,
            )
        elif self.path == PRICE_PATH:
            self._reply(200, run(self.rfile.read(int(length))))
        else:
            self._handle_run(run, int(length))

    def do_GET(self) -> None:
        host = self.server.host
        offset = self.headers.get(LOG_HEADER, "")
        control = host.get_control(self.headers.get(TASK_HEADER, ""))
        if not host.is_node(self.headers.get("Authorization", "")):
            self._reply(401, b"only the node that holds this offer's secret may call it\n")
        elif self.path == call_line.PATH:
            self._serve_line()
        elif self.path != LOG_PATH or not (offset.isascii() and offset.isdigit()):
            self._reply(404, b"expected GET /log with an offset in the Econode-Log header\n")
        else:
            control = control or Control()  # the run's request may still be on its way
            start, text = control.errors.read(int(offset[:18]))
            headers = {LOG_HEADER: start + len(text), PROGRESS_HEADER: control.read_progress()}
            self._reply(200, text, {name: str(value) for name, value in headers.items()})

    def _serve_line(self) -> None:
        self.protocol_version = "HTTP/1.1"
        self.send_response(101)
        self.send_header("Connection", "Upgrade")
        self.send_header("Upgrade", call_line.PROTOCOL)
        self.end_headers()
        line = call_line.IncomingCallLine(
            self.connection, self.server.host.call, self.headers[HIRER_HEADER] or ""
        )
        line.serve(self.rfile, INPUT_BYTES_MAX)

    def _handle_run(self, run: Run, length: int) -> None:
        data = self.rfile.read(length)
        if len(data) < length:
            return  # the node disconnected before it had sent the whole input
        host = self.server.host
        try:
            count = self.headers.get(ITEMS_HEADER)
            items = None if count is None else decode_items(data, int(count))
        except ValueError as error:
            self._reply(400, f"expected a pack of inputs: {error}\n".encode(), _REFUSED)
            return
        control = host.open_control(self.headers.get(TASK_HEADER, ""))
        replies = []
        with self._cancel_on_disconnect(control):
            if items is None:
                outcome = host.answer(run, data, control.task, control)
            else:
                outcome = encode_items(replies := host.run_pack(run, items, control))
        if not control.errors.end or control.is_cancelled:
            host.drop_control(control)
        run_headers = {LOG_HEADER: str(control.errors.end), ITEMS_HEADER: str(len(replies) or 1)}
        if isinstance(outcome, bytes):
            self._reply(200, outcome, run_headers)
            return
        failure_status = 503 if outcome.is_passing else 500
        status = 422 if outcome.rejection else failure_status
        headers = run_headers | {
            FAILURE_HEADER: outcome.reason,
            REJECTION_HEADER: outcome.rejection or "",
            LIMIT_HEADER: outcome.limit or "",
        }
        self._reply(status, str(outcome)[:DETAIL_CHARS_MAX].encode(errors="replace"), headers)

    @contextlib.contextmanager
    def _cancel_on_disconnect(self, control: Control) -> Iterator[None]:
        """Cancel the run if the node closes the connection during the `with` block."""
        has_ended = threading.Event()

        def watch() -> None:
            while True:
                try:
                    if not self.connection.recv(1024):
                        break
                except TimeoutError:
                    continue
                except OSError:
                    break
            if not has_ended.is_set():
                control.cancel()

        watcher = threading.Thread(target=watch, daemon=True)
        watcher.start()
        try:
            yield
        finally:
            has_ended.set()
            with contextlib.suppress(OSError):  # the node has closed it
                self.connection.shutdown(socket.SHUT_RD)
            watcher.join()

    def _reply(self, status: int, body: bytes, headers: dict[str, str] | None = None) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "application/octet-stream")
        self.send_header("Content-Length", str(len(body)))
        for name, value in (headers or {}).items():
            if value:
                self.send_header(name, value)
        self.end_headers()
        with contextlib.suppress(ConnectionError):
            self.wfile.write(body)

    def log_message(self, *_: Any) -> None:
        """Suppress the HTTP server's access log, because each task's outcome is reported
        separately.

        The report goes to the `tell` callback of `FunctionServer`.
        """
