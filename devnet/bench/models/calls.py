"""Measures calls (runs that go straight to a seller, without a task) on four real nodes.

It reports the time to a model's first token, compared with asking the model server directly and
through LiteLLM's proxy; the number of ledger operations that many chats cause; and the time of an
echo call, compared with a single task.

Calls are paid through a tab: a payment channel in which the buyer signs a running total.
"""

import json
import shutil
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import httpx

from devnet.bench.isolation import measure_isolated
from devnet.bench.jobs.batch import NAMES, SELLERS
from devnet.bench.jobs.lab import POLL_S, Lab, open_lab
from devnet.bench.models import model_servers
from devnet.bench.report import BenchReport, FigureRecorder
from econode.node import Node
from node.commands.common import open_client
from node.home.folder import Home
from node.problem import Problem
from node.routes.core import METRICS

_WARM_UP = 10
_CALLERS = 8
_ROUNDS = 5
_TASKS = 4
_TOTALS_S_MAX = 10.0
_MESSAGES = [{"role": "user", "content": "Name three colours of a rainbow."}]
_OPERATIONS = "econode_operations_executed_total{"


def measure_calls(
    calls: int, prompts: int, is_real: bool, directory: Path | None, progress: Callable[[str], None]
) -> BenchReport:
    """Run the benchmark; with `is_real` on llama.cpp instead of a scripted model. Raises
    Problem."""
    progress(f"{prompts} prompts each way, {calls} chats, and {calls // 5} echoes")
    arguments = (calls, prompts, is_real, str(directory or tempfile.gettempdir()))
    if shutil.which("litellm"):  # LiteLLM would contact other hosts: cut off the network
        return measure_isolated("bench-calls", _measure, *arguments)
    return _measure(*arguments)


def _measure(calls: int, prompts: int, is_real: bool, directory: str) -> BenchReport:
    command = model_servers.choose_model_command(is_real=is_real)
    proxy = shutil.which("litellm")
    settings = {
        "model": "llama.cpp" if is_real else "a scripted server",
        "litellm": "measured" if proxy else "skipped: not on PATH",
    }
    recorder = FigureRecorder("calls", {"calls": calls, "prompts": prompts, **settings})
    with open_lab(NAMES, Path(directory)) as lab:
        with ExitStack() as servers:
            direct = servers.enter_context(model_servers.open_model(command, lab.folder))
            ways = {"direct": direct, "econode": model_servers.sell_model(lab, SELLERS[0], direct)}
            if proxy:
                opening = model_servers.open_litellm(proxy, direct, lab.folder)
                ways["litellm"] = servers.enter_context(opening)
            clients = {name: servers.enter_context(way.connect()) for name, way in ways.items()}
            _count_chats(lab, clients["econode"], calls, recorder)
            _compare(clients, prompts, recorder)
            lab.stop_selling()
        lab.sell(SELLERS, "devnet.bench.models.echo:echo", "--verification", "exact")
        with lab.connect() as node:
            _measure_echo(node, calls // 5, recorder)
    return recorder.finish()


def _compare(clients: dict[str, httpx.Client], prompts: int, recorder: FigureRecorder) -> None:
    """Time the first token through each client. The clients take turns in a rotating order, so that
    load and caches affect them alike.
    """
    names = list(clients)
    times = {name: list[float]() for name in clients}
    for number in range(_WARM_UP + prompts):
        shift = number % len(names)
        for name in names[shift:] + names[:shift]:
            times[name].append(time_first_token(clients[name]))
    medians = {x: recorder.add(f"first token, {x}", "ms", times[x][_WARM_UP:]) for x in names}
    for name in names[1:]:
        recorder.add(f"added by {name}", "ms", [medians[name] - medians["direct"]])


def time_first_token(client: httpx.Client, messages: object = _MESSAGES, tokens: int = 4) -> float:
    body = {
        "model": model_servers.MODEL,
        "messages": messages,
        "max_tokens": tokens,
        "stream": True,
    }
    began_s = time.perf_counter()
    times = []
    with client.stream("POST", "chat/completions", json=body) as response:
        for line in response.iter_lines():
            choices = json.loads(line[6:]).get("choices", ()) if line.startswith("data: {") else ()
            if any(choice["delta"].get("content") for choice in choices):
                times.append(time.perf_counter() - began_s)
    if not times:
        detail = f"expected a token, got status {response.status_code} without one"
        raise Problem("bench-calls", detail, where=str(client.base_url))
    return 1_000 * times[0]


def _count_chats(lab: Lab, client: httpx.Client, calls: int, recorder: FigureRecorder) -> None:
    """Measure the chats' rate, cost and ledger operations. These are the buyer's first calls, so
    the operations include the opening of its tab."""
    body = {"model": model_servers.MODEL, "messages": _MESSAGES}
    owner = {"authorization": f"Bearer {Home(lab.folder / NAMES[0]).load_token()}"}

    def chat(_: int) -> float:
        answer = client.post("chat/completions", json=body, headers=owner)
        return float(answer.raise_for_status().json()["usage"]["cost"])

    operations = _count_operations(lab)
    began_s = time.perf_counter()
    with ThreadPoolExecutor(_CALLERS) as pool:
        cost = round(sum(pool.map(chat, range(calls))), 6)
    recorder.add(f"chats, {_CALLERS} at once", "calls/s", [calls / (time.perf_counter() - began_s)])
    recorder.add("operations for the chats", "operations", [_count_operations(lab) - operations])
    with lab.connect() as node:
        sums = (cost, sum_tabs(node)[1], await_totals(lab, SELLERS, cost))
    recorder.add("cost of the chats", "credits", [cost])
    recorder.add("the sums differ by", "credits", [round(max(sums) - min(sums), 6)])


def _measure_echo(node: Node, calls: int, recorder: FigureRecorder) -> None:
    """Time an echo as single tasks, as single calls and as calls from several threads, in turns."""

    def echo(way: Callable[[str, bytes], bytes], number: int) -> float:
        data = b"%064d" % number
        began_s = time.perf_counter()
        if (result := way("echo", data)) != data:
            raise Problem("bench-calls", f"expected the echo {data!r}, got {result[:64]!r}")
        return 1_000 * (time.perf_counter() - began_s)

    tasks = []
    lone = []
    rates = []
    numbers = range(calls // 2 // _ROUNDS)
    with ThreadPoolExecutor(_CALLERS) as pool:
        for turn in range(_ROUNDS):
            tasks += [echo(node.run, _TASKS * turn + number) for number in range(_TASKS)]
            lone += [echo(node.call, number) for number in numbers]
            began_s = time.perf_counter()
            count = len(list(pool.map(partial(echo, node.call), numbers)))
            rates.append(count / (time.perf_counter() - began_s))
    task_ms = recorder.add("echo as a lone task", "ms", tasks)
    call_ms = recorder.add("echo, one at a time", "ms", lone)
    recorder.add("a task takes as long as", "calls", [task_ms / call_ms])
    recorder.add(f"echo, {_CALLERS} at once", "calls/s", rates)


def _count_operations(lab: Lab) -> int:
    with open_client(lab.folder / NAMES[0]) as client:
        lines = client.call(METRICS).decode().splitlines()
    return sum(int(float(line.split()[-1])) for line in lines if line.startswith(_OPERATIONS))


def sum_tabs(node: Node) -> tuple[int, float]:
    """Sum the calls and the credits over all of a node's tabs."""
    tabs = node.tabs()["tabs"]
    return sum(tab["calls"] for tab in tabs), round(sum(tab["total"] for tab in tabs), 6)


def await_totals(lab: Lab, sellers: Sequence[str], expected: float) -> float:
    """Sum the credits in the sellers' tabs, after waiting up to _TOTALS_S_MAX for that sum to reach
    `expected`: the buyer's last signed totals may still be on their way.
    """
    deadline_s = time.monotonic() + _TOTALS_S_MAX
    with ExitStack() as stack:
        nodes = [stack.enter_context(lab.connect(name)) for name in sellers]
        while (found := round(sum(sum_tabs(node)[1] for node in nodes), 6)) != expected:
            if time.monotonic() > deadline_s:
                break
            time.sleep(POLL_S)
    return found
