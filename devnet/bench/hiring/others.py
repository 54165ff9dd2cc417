"""Baselines for the benchmark `hiring`: `python others.py ray|a2a SECONDS` prints their figures.

Neither is paid, signed or encrypted. It imports nothing of Econode, so it also runs in whichever
environment has Ray.
"""

import asyncio
import json
import multiprocessing
import runpy
import socket
import sys
from pathlib import Path
from typing import Any

_load = runpy.run_path(str(Path(__file__).with_name("load.py")))
_SIZES = {"": _load["SMALL_BYTES"], "large_": _load["LARGE_BYTES"]}


async def _measure_sizes(echo: Any, seconds: float) -> dict[str, float]:
    return {
        prefix + name: value
        for prefix, size in _SIZES.items()
        for name, value in (await _load["measure"](echo, size, seconds)).items()
    }


class _Echo:
    def echo(self, data: bytes) -> bytes:
        return data


def _measure_ray(seconds: float) -> dict[str, float]:
    ray = runpy.run_path(str(Path(__file__).parents[1] / "actors" / "others.py"))["start_ray"]()
    actor = ray.remote(_Echo).remote()
    return asyncio.run(_measure_sizes(actor.echo.remote, seconds))


def _make_card(port: int) -> Any:
    from a2a.types import a2a_pb2 as a2a

    interface = a2a.AgentInterface(
        url=f"http://127.0.0.1:{port}/", protocol_binding="JSONRPC", protocol_version="1.0"
    )
    return a2a.AgentCard(name="echo", version="1", supported_interfaces=[interface])


def _serve_a2a(listener: socket.socket) -> None:
    import uvicorn
    from a2a.helpers import new_text_message
    from a2a.server.agent_execution import AgentExecutor
    from a2a.server.request_handlers import DefaultRequestHandler
    from a2a.server.routes import create_jsonrpc_routes
    from a2a.server.tasks import InMemoryTaskStore
    from starlette.applications import Starlette

    class Agent(AgentExecutor):
        async def execute(self, context: Any, event_queue: Any) -> None:
            await event_queue.enqueue_event(new_text_message(context.get_user_input()))

        async def cancel(self, context: Any, event_queue: Any) -> None:
            """An echo has ended before anybody can cancel it."""

    card = _make_card(listener.getsockname()[1])
    routes = create_jsonrpc_routes(DefaultRequestHandler(Agent(), InMemoryTaskStore(), card), "/")
    uvicorn.Server(uvicorn.Config(Starlette(routes=routes), log_level="error")).run([listener])


async def _call_a2a(port: int, seconds: float) -> dict[str, float]:
    import httpx
    from a2a.client import ClientConfig, ClientFactory
    from a2a.helpers import get_message_text, new_text_message
    from a2a.types import a2a_pb2 as a2a

    async with httpx.AsyncClient(trust_env=False, timeout=60) as http:
        config = ClientConfig(streaming=False, httpx_client=http)
        client = ClientFactory(config).create(_make_card(port))

        async def echo(data: bytes) -> bytes:
            message = new_text_message(data.decode(), role=a2a.ROLE_USER)
            events = client.send_message(a2a.SendMessageRequest(message=message))
            return "".join([get_message_text(event.message) async for event in events]).encode()

        return await _measure_sizes(echo, seconds)


def _measure_a2a(seconds: float) -> dict[str, float]:
    # Without the protocol's number, asyncio would not set TCP_NODELAY, as it does for uvicorn.
    listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    listener.bind(("127.0.0.1", 0))
    listener.listen()
    forks = multiprocessing.get_context("fork")
    forks.Process(target=_serve_a2a, args=(listener,), daemon=True).start()
    return asyncio.run(_call_a2a(listener.getsockname()[1], seconds))


if __name__ == "__main__":
    chosen = _measure_ray if sys.argv[1] == "ray" else _measure_a2a
    print(json.dumps(chosen(float(sys.argv[2]))))
