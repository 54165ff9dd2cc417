"""Hosts a function for a node: loads it, calls it, and answers the node over HTTP.

The function gets the bytes of a task's input and gives those of the result; text is UTF-8. This
module needs nothing of the node, and of Python only the standard library.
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
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from econode.calling import DETAIL_CHARS_MAX as DETAIL_CHARS_MAX
from econode.calling import Run as Run
from econode.calling import RunFailed as RunFailed
from econode.calling import attempt as attempt
from econode.calling import call as call
from econode.calling import describe as describe
from econode.calling import fail_in_output, fail_in_time
from econode.calling import takes_text as takes_text
from econode.runs import Control

INPUT_BYTES_MAX = 64 << 20
REQUEST_SECONDS_MAX = 30.0
"""The node may take so long for a part of its request, or of the answer."""
USER = "node"
"""The name under which the node sends the secret."""
JUDGE_PATH = "/judge"
TASK_HEADER = "Econode-Task"
"""The task that a request is about, in hex."""
FAILURE_HEADER = "Econode-Failure"
"""Why there is no result, in one word of `node.work.executor.Reason`; the body says more."""
REJECTION_HEADER = "Econode-Rejection"
"""Beside FAILURE_HEADER: the input is at fault, and this is the rejection's code."""
LIMIT_HEADER = "Econode-Limit"
"""Beside FAILURE_HEADER: the key of the limit that the run hit."""
LOG_PATH = "/log"
"""GET gives the standard error of the run that TASK_HEADER names, from the offset in LOG_HEADER."""
LOG_HEADER = "Econode-Log"
"""In an answer: how many bytes of standard error the run has written."""
PROGRESS_HEADER = "Econode-Progress"
"""In an answer of LOG_PATH: the run's progress, in ppm."""
LOGS_MAX = 512
"""Runs whose standard error is kept for the node to fetch."""
LATE_SECONDS = 0.5
"""The node's clock for a run starts up to this much before the host's."""


class CannotServe(Exception):
    """A function that cannot be offered; the message says why."""


@dataclass(frozen=True, slots=True)
class Ended:
    """A request that was answered. `task` is empty for a judge's work; `failure` for a result.
    `rejection` and `limit` are those of RunFailed."""

    task: str
    input_bytes: int
    output_bytes: int
    seconds: float
    failure: str
    rejection: str | None = None
    limit: str | None = None


def load(target: str, folder: Path) -> Callable[..., Any]:
    """The function `module:function`, of a module in `folder` or an installed one. Raises
    CannotServe."""
    module, _, name = target.partition(":")
    module = module.removesuffix(".py").replace("/", ".")
    if not module or not name.isidentifier():
        raise CannotServe(f"{target!r} is not module:function, such as words:count_words")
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
    found = getattr(loaded, name, None)
    if callable(found):
        return found  # type: ignore[no-any-return]
    near = difflib.get_close_matches(name, [each for each in dir(loaded) if each[0] != "_"], n=1)
    meant = f"; did you mean {near[0]}?" if near else ""
    raise CannotServe(f"{getattr(loaded, '__file__', module)} has no function {name}{meant}")


def name_capability(function: Callable[..., Any]) -> str:
    """What a function is called as a capability: count_words is count-words."""
    name: str = getattr(function, "__name__", type(function).__name__)
    return name.strip("_<>").replace("_", "-").lower()


def read_specification(function: Callable[..., Any]) -> str:
    """The first line of its docstring."""
    return (inspect.getdoc(function) or "").partition("\n")[0].strip()


class Host:
    """Answers on a loopback port of its own, from `start` until `close`, whoever knows `secret`.

    `run` does the work of POST /, at most `jobs` at once; `judge` that of POST /judge. Both are
    called in threads. `tell` hears how each request ended, in such a thread, too. A run whose
    request the node gives up is cancelled: see `econode.runs.get_control`.
    """

    def __init__(
        self,
        run: Run,
        judge: Run | None = None,
        *,
        jobs: int = 1,
        tell: Callable[[Ended], None] = lambda _: None,
    ) -> None:
        self.secret = secrets.token_urlsafe(24)
        self._runs = {"/": run} | ({} if judge is None else {JUDGE_PATH: judge})
        self._places = threading.BoundedSemaphore(jobs)
        self._tell = tell
        self._server = _Server(("127.0.0.1", 0), _Handler)
        self._server.host = self
        self.port: int = self._server.server_port
        self._is_started = False
        self._controls: dict[str, Control] = {}
        self._lock = threading.Lock()
        self._wall_s, self._output_bytes_max = float("inf"), INPUT_BYTES_MAX

    def adopt_limits(self, limits: Mapping[str, Any]) -> None:
        """Take the limits that the node enforces, so that `tell` hears what the buyer does."""
        self._wall_s = limits.get("wall_s", self._wall_s)
        self._output_bytes_max = limits.get("output_bytes_max", self._output_bytes_max)

    def start(self) -> None:
        self._is_started = True
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def close(self) -> None:
        """Answer nothing any more. Runs under way lose whoever waits for them."""
        if self._is_started:
            self._server.shutdown()  # waits for what `start` began
        self._server.server_close()

    def is_node(self, authorization: str) -> bool:
        expected = "Basic " + b64encode(f"{USER}:{self.secret}".encode()).decode()
        return hmac.compare_digest(authorization.encode(), expected.encode())

    def find(self, path: str) -> Run | None:
        return self._runs.get(path)

    def open_control(self, task: str) -> Control:
        """The control of a new run, which `get_control` finds until the node has its log."""
        with self._lock:
            control = self._controls[task] = Control(task)
            if len(self._controls) > LOGS_MAX:
                del self._controls[next(iter(self._controls))]
        return control

    def get_control(self, task: str) -> Control | None:
        return self._controls.get(task)

    def forget(self, control: Control) -> None:
        with self._lock:
            if self._controls.get(control.task) is control:
                del self._controls[control.task]

    def answer(
        self, run: Run, data: bytes, task: str, control: Control | None = None
    ) -> bytes | RunFailed:
        """Run it when there is a place, and tell of it."""
        control, asked = control or Control(task), time.monotonic()
        with self._places, control.as_current():
            began = time.monotonic()
            outcome = b"" if control.is_cancelled else attempt(run, data)
            ended = time.monotonic()
        if control.is_cancelled and ended - asked > self._wall_s - LATE_SECONDS:
            outcome = fail_in_time(self._wall_s)
        elif control.is_cancelled:
            outcome = RunFailed("crashed", "the node cancelled the run: it is needed no longer")
        elif isinstance(outcome, bytes) and len(outcome) > self._output_bytes_max:
            outcome = fail_in_output(len(outcome), self._output_bytes_max)
        if isinstance(outcome, bytes):
            self._tell(Ended(task, len(data), len(outcome), ended - began, ""))
        else:
            why = (str(outcome), outcome.rejection, outcome.limit)
            self._tell(Ended(task, len(data), 0, ended - began, *why))
        return outcome


_REFUSED = {FAILURE_HEADER: "refused"}


class _Server(ThreadingHTTPServer):
    host: Host
    daemon_threads = True
    request_queue_size = 128

    def handle_error(self, *_: Any) -> None:
        """The node gave up waiting, and says so itself."""


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    timeout = REQUEST_SECONDS_MAX

    def do_POST(self) -> None:
        host = self.server.host
        if not host.is_node(self.headers.get("Authorization", "")):
            self._reply(401, b"this is for the node that it was offered to\n")
            return
        run, length = host.find(self.path), self.headers.get("Content-Length", "")
        if run is None:
            self._reply(404, b"there is only / here, and /judge where something judges\n")
        elif not (length.isascii() and length.isdigit()):
            self._reply(411, b"a request says how long it is\n")
        elif len(length) > 12 or int(length) > INPUT_BYTES_MAX:
            self._reply(413, f"at most {INPUT_BYTES_MAX} bytes\n".encode(), _REFUSED)
        else:
            self._work(run, int(length))

    def do_GET(self) -> None:
        host, offset = self.server.host, self.headers.get(LOG_HEADER, "")
        control = host.get_control(self.headers.get(TASK_HEADER, ""))
        if not host.is_node(self.headers.get("Authorization", "")):
            self._reply(401, b"this is for the node that it was offered to\n")
        elif self.path != LOG_PATH or not (offset.isascii() and offset.isdigit()):
            self._reply(404, b"there is only /log here, with an offset\n")
        else:
            control = control or Control()  # the run's request may still be on its way
            start, text = control.errors.read(int(offset[:18]))
            told = {LOG_HEADER: start + len(text), PROGRESS_HEADER: control.read_progress()}
            self._reply(200, text, {name: str(value) for name, value in told.items()})

    def _work(self, run: Run, length: int) -> None:
        data = self.rfile.read(length)
        if len(data) < length:
            return  # the node ended in the middle
        host = self.server.host
        control = host.open_control(self.headers.get(TASK_HEADER, ""))
        with self._cancelling(control):
            outcome = host.answer(run, data, control.task, control)
        if not control.errors.end or control.is_cancelled:
            host.forget(control)
        written = {LOG_HEADER: str(control.errors.end)}
        if isinstance(outcome, bytes):
            self._reply(200, outcome, written)
            return
        status = 422 if outcome.rejection else 503 if outcome.is_passing else 500
        headers = written | {
            FAILURE_HEADER: outcome.reason,
            REJECTION_HEADER: outcome.rejection or "",
            LIMIT_HEADER: outcome.limit or "",
        }
        self._reply(status, str(outcome)[:DETAIL_CHARS_MAX].encode(errors="replace"), headers)

    @contextlib.contextmanager
    def _cancelling(self, control: Control) -> Iterator[None]:
        """Within the block, cancel the run when the node closes the connection."""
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
        """`tell` hears of what was done."""
