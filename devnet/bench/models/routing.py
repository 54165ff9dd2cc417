"""Measures the time to the first token when a group shares three unequal servers.

Each of three nodes sells one scripted server and has two buyers. The same seeded requests also go
to the same servers through LiteLLM's least-busy routing.
"""

import random
import shutil
import statistics
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import NamedTuple

import httpx

from devnet.bench.isolation import measure_isolated
from devnet.bench.jobs.lab import Lab, open_lab
from devnet.bench.models import model_servers
from devnet.bench.models.calls import time_first_token
from devnet.bench.models.model_servers import MODEL, ServerEndpoint
from devnet.bench.report import BenchReport, FigureRecorder
from econode.node import Node
from node.models.discovery import KEY_VARIABLE


class _Server(NamedTuple):
    slots: int
    first_ms: int
    token_ms: int


class _Request(NamedTuple):
    at_s: float
    buyer: int
    tokens: int


_SERVERS = {"ann": _Server(4, 100, 40), "bob": _Server(2, 200, 60), "cy": _Server(1, 400, 120)}
_BUYERS_PER_NODE = 2
_TOKENS = range(10, 71)
_LOAD = 0.7
_WARM_UP = 20


def measure_routing(requests: int, seed: int) -> BenchReport:
    """Raises Problem."""
    if shutil.which("litellm"):  # LiteLLM would contact other hosts: cut off the network
        return measure_isolated("bench-routing", _measure, requests, seed)
    return _measure(requests, seed)


def _measure(requests: int, seed: int) -> BenchReport:
    proxy = shutil.which("litellm")
    peer = "measured" if proxy else "skipped: not on PATH"
    recorder = FigureRecorder("routing", {"requests": requests, "seed": seed, "litellm": peer})
    schedule = _draw_requests(_WARM_UP + requests, seed)
    with open_lab(list(_SERVERS), None) as lab, ExitStack() as stack:
        servers = [_sell(lab, name, stack) for name in _SERVERS]
        for name in _SERVERS:
            lab.wait(name, _sees_all, "see all sellers")
        homes = list(_SERVERS) * _BUYERS_PER_NODE
        ways = {"econode": [model_servers.make_token(lab, x, f"b{n}") for n, x in enumerate(homes)]}
        if proxy:
            opening = model_servers.open_litellm(proxy, servers[0], lab.folder, *servers[1:])
            ways["litellm"] = [stack.enter_context(opening)] * len(homes)
        for way, endpoints in ways.items():
            clients = [stack.enter_context(each.connect()) for each in endpoints]
            firsts, wholes = zip(*_replay(schedule, clients)[_WARM_UP:], strict=True)
            for what, times in (("first token", firsts), ("whole answer", wholes)):
                recorder.add(f"{what}, median, {way}", "ms", [statistics.median(times)])
                recorder.add(f"{what}, p95, {way}", "ms", statistics.quantiles(times, n=20)[-1:])
    return recorder.finish()


def _sell(lab: Lab, name: str, stack: ExitStack) -> ServerEndpoint:
    server = _SERVERS[name]
    *program, key_option = model_servers.choose_model_command(is_real=False)
    options = [f"--{key.replace('_', '-')}={value}" for key, value in server._asdict().items()]
    command = [*program, *options, f"--tokens={_TOKENS.stop}", key_option]
    endpoint = stack.enter_context(model_servers.open_model(command, lab.folder))
    lab.environment[KEY_VARIABLE] = endpoint.key
    lab.type(name, "serve", "--openai", endpoint.url, "--jobs", str(server.slots), "--permanent")
    return endpoint


def _sees_all(node: Node) -> bool:
    return bool(node.ask("GET", f"/openai/v1/models/{MODEL}")["sellers"] == len(_SERVERS))


def _draw_requests(count: int, seed: int) -> list[_Request]:
    """Poisson arrivals at _LOAD of what the servers can do together."""
    later_tokens = statistics.mean(_TOKENS) - 1
    capacity = sum(
        1000 * x.slots / (x.first_ms + later_tokens * x.token_ms) for x in _SERVERS.values()
    )
    draw = random.Random(seed)
    at_s = 0.0
    schedule = []
    for _ in range(count):
        at_s += draw.expovariate(_LOAD * capacity)
        buyer = draw.randrange(len(_SERVERS) * _BUYERS_PER_NODE)
        schedule.append(_Request(at_s, buyer, draw.choice(_TOKENS)))
    return schedule


def _replay(
    schedule: Sequence[_Request], clients: Sequence[httpx.Client]
) -> list[tuple[float, float]]:
    """Returns each request's milliseconds to its first token and to its end."""

    def ask(request: _Request) -> tuple[float, float]:
        sent_s = time.monotonic()
        messages = [{"role": "user", "content": f"A question at {request.at_s}"}]
        first_ms = time_first_token(clients[request.buyer], messages, request.tokens)
        return first_ms, 1000 * (time.monotonic() - sent_s)

    began_s = time.monotonic()
    answers = []
    with ThreadPoolExecutor(len(schedule)) as pool:
        for request in schedule:
            time.sleep(max(0.0, began_s + request.at_s - time.monotonic()))
            answers.append(pool.submit(ask, request))
    return [each.result() for each in answers]
