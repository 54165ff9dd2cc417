"""The benchmark scenario `chat`: one node sells a language model, and another uses it.

The buyer uses the official `openai` package and a LangGraph agent, with nothing changed but the
address and the key.
"""

import importlib
import math
import time
from collections.abc import Callable, Iterator
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from devnet.bench.jobs.batch import NAMES, SELLERS, Progress
from devnet.bench.jobs.lab import Lab, open_lab
from devnet.bench.jobs.result import ScenarioPart
from devnet.bench.models.calls import await_totals, sum_tabs
from devnet.bench.models.model_servers import (
    MODEL,
    ServerEndpoint,
    choose_model_command,
    open_model,
    sell_model,
)
from node.problem import Problem

_QUESTIONS = (
    "What is the capital of France?",
    "Name three colours of a rainbow.",
    "Why is the sea salty?",
)
_TOKENS_MAX = 24
_WEATHER = "It is 21 degrees and sunny."
_SIMILARITY_MIN = 0.999


def run_chat(full: bool, directory: Path | None, progress: Progress) -> Iterator[ScenarioPart]:
    """Run the scenario; unless `full`, a scripted server stands in for the model.

    Raises Problem if a package, llama.cpp or its model is missing, or the network does not start.
    """
    if missing := [x for x in ("openai", "langgraph", "langchain_openai") if not find_spec(x)]:
        remedy = "run `make jobs` in a clone, or install them"
        raise Problem("bench-jobs", f"this job needs {', '.join(missing)}", remedy=remedy)
    command = choose_model_command(is_real=full)
    server = "llama.cpp" if full else "scripted"
    progress("founding a network of two")
    with open_lab(NAMES[:2], directory) as lab, open_model(command, lab.folder) as direct:
        if not full:
            progress("chat: a scripted server stands in for the model; --full uses llama.cpp")
        sold = sell_model(lab, SELLERS[0], direct)
        for name, calls, use in (
            ("streams", len(_QUESTIONS), _stream),
            ("embeddings", 1, _embed),
            ("agent", 2, _run_agent),
            ("agent by Responses", 2, partial(_run_agent, by_responses=True)),
        ):
            progress(f"chat: {name}")
            yield _run(lab, f"{name} ({server})", calls, use, direct, sold)


def _run(
    lab: Lab,
    name: str,
    calls: int,
    use: Callable[[ServerEndpoint, Any], tuple[Any, list[str]]],
    direct: ServerEndpoint,
    sold: ServerEndpoint,
) -> ScenarioPart:
    """Run `use` on the model server directly, and then through the network, and compare.

    For the second run, `use` is given the direct result as the expected one.
    """
    plain = getattr(use, "func", use)  # drop by_responses: the server may lack that API
    plain(direct, None)  # warm-up: loads packages, fills the server's cache
    began_s = time.monotonic()
    expected, own_faults = plain(direct, None)
    least_s = time.monotonic() - began_s
    if own_faults and plain is _run_agent:
        detail = f"the model fails as an agent without Econode, too: {own_faults[0]}"
        raise Problem("bench-jobs", detail, remedy="take a model whose chat template has tools")
    with lab.connect() as node:
        before = sum_tabs(node)
        began_s = time.monotonic()
        try:
            _, faults = use(sold, expected)
        except importlib.import_module("openai").OpenAIError as error:
            faults = [f"the client raised {error}"]
        seconds = time.monotonic() - began_s
        failed = min(calls, len(faults))
        after = sum_tabs(node)
    if (earned := await_totals(lab, SELLERS[:1], after[1])) != after[1]:
        faults.append(f"the buyer has signed {after[1]} credits, and the seller has {earned}")
    if (count := after[0] - before[0]) != calls:
        faults.append(f"expected {calls} paid calls, got {count}")
    if burned := lab.count_burned():
        faults.append(f"{burned} credits burned")
    return ScenarioPart(
        job="chat",
        name=name,
        tasks=calls,
        seconds=seconds,
        least_s=least_s,
        cost=math.ceil(after[1] - before[1]),
        failed=failed,
        burned=burned,
        faults=tuple(faults),
    )


def _connect(endpoint: ServerEndpoint) -> Any:
    return importlib.import_module("openai").OpenAI(base_url=endpoint.url, api_key=endpoint.key)


def _stream(endpoint: ServerEndpoint, expected: list[str] | None) -> tuple[list[str], list[str]]:
    texts = []
    faults = []
    with _connect(endpoint) as client:
        for question in _QUESTIONS:
            chunks = list(
                client.chat.completions.create(
                    model=MODEL,
                    messages=[{"role": "user", "content": question}],
                    max_tokens=_TOKENS_MAX,
                    temperature=0,
                    stream=True,
                    stream_options={"include_usage": True},
                )
            )
            pieces = [x.delta.content for chunk in chunks for x in chunk.choices if x.delta.content]
            texts.append("".join(pieces))
            if len(pieces) <= 1:
                faults.append(f"expected an answer in pieces, got {pieces}")
            elif not getattr(chunks[-1].usage, "cost", None):
                faults.append(f"expected usage with a cost, got {chunks[-1].usage}")
    if expected is not None and texts != expected:
        faults.append(f"expected the direct answers {expected}, got {texts}")
    return texts, faults


def _embed(endpoint: ServerEndpoint, expected: list[list[float]] | None) -> tuple[Any, list[str]]:
    with _connect(endpoint) as client:
        found = [x.embedding for x in client.embeddings.create(model=MODEL, input=_QUESTIONS).data]
    wanted = expected or found
    is_same = len(found) == len(wanted) and all(map(_is_parallel, found, wanted, strict=False))
    return found, [] if is_same else ["the embeddings differ from the direct ones"]


def _is_parallel(one: list[float], other: list[float]) -> bool:
    product = sum(a * b for a, b in zip(one, other, strict=False))
    return product >= _SIMILARITY_MIN * math.hypot(*one) * math.hypot(*other) > 0


def _run_agent(
    endpoint: ServerEndpoint, _: None, *, by_responses: bool = False
) -> tuple[None, list[str]]:
    """Run a LangGraph agent that must call a tool. The conversation begins with two examples,
    without which a small model calls none."""
    graphs, prebuilt = (importlib.import_module(f"langgraph.{x}") for x in ("graph", "prebuilt"))
    model = importlib.import_module("langchain_openai").ChatOpenAI(
        model=MODEL,
        base_url=endpoint.url,
        api_key=endpoint.key,
        temperature=0,
        max_tokens=48,
        use_responses_api=by_responses,
    )
    asked = []

    def get_weather(city: str) -> str:
        """Tell the weather in a city."""
        asked.append(city)
        return _WEATHER

    def think(state: dict[str, Any]) -> dict[str, Any]:
        is_first = state["messages"][-1].type == "human"
        bound = model.bind_tools([get_weather], tool_choice="required" if is_first else "none")
        return {"messages": [bound.invoke(state["messages"])]}

    graph = graphs.StateGraph(graphs.MessagesState)
    graph.add_node("think", think).add_node("tools", prebuilt.ToolNode([get_weather]))
    graph.add_edge(graphs.START, "think").add_edge("tools", "think")
    graph.add_conditional_edges("think", prebuilt.tools_condition)
    history = [*_make_example("Oslo"), *_make_example("Rome"), "What is the weather in Paris?"]
    with importlib.import_module("langsmith").tracing_context(enabled=False):
        messages = graph.compile().invoke({"messages": history})["messages"][len(history) :]
    if asked and messages[-2].content == _WEATHER and messages[-1].content:
        return None, []
    return None, [f"expected a tool call and an answer, got {[x.content for x in messages]}"]


def _make_example(city: str) -> list[Any]:
    call = {"id": city, "name": "get_weather", "args": {"city": city}}
    return [
        f"What is the weather in {city}?",
        {"role": "assistant", "content": "", "tool_calls": [call]},
        {"role": "tool", "content": "It is 5 degrees and rainy.", "tool_call_id": city},
        {"role": "assistant", "content": f"In {city} it is 5 degrees and rainy."},
    ]
