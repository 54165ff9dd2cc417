"""Two owners' agents use each other's notes: Ann's by MCP, Bob's by LangGraph.

Usage: python two_agents.py ANNS_HOME BOBS_HOME

The agents follow a script, so no language model is needed. One would make the same calls.
"""

import asyncio
import os
import sys
from typing import TypedDict

from langgraph.config import get_store
from langgraph.graph import START, StateGraph
from mcp import Client, StdioServerParameters

import econode
from econode.langgraph import EconodeStore

SPACE = "plant"


class Job(TypedDict, total=False):
    question: str
    finding: str
    note: str


def look_up(job: Job) -> Job:
    best = get_store().search((), query=job["question"])[0]
    print(f"Bob's agent read: {best.value['text']} (trusted: {best.note.trusted})")
    return {"finding": best.value["text"]}


def plan(job: Job) -> Job:
    get_store().put(("plans",), "july", {"text": f"Order a fan in July. Reason: {job['finding']}"})
    return {"note": get_store().get(("plans",), "july").note.id}


async def call_tool(home: str, tool: str, **arguments: str) -> dict:
    command = ["mcp", "--home", home]
    server = StdioServerParameters(command="econode", args=command, env=dict(os.environ))
    async with Client(server) as client:
        return (await client.call_tool(tool, {"space": SPACE, **arguments})).structured_content


def main(anns_home: str, bobs_home: str) -> None:
    with econode.connect(anns_home) as ann, econode.connect(bobs_home) as bob:
        address = ann.memory(SPACE).create()["address"]
        ann.memory(SPACE).allow(bob.ask("GET", "/v1/status")["peer_id"])
        bob.memory(SPACE).join(address)

        fact = "The pump in hall 2 fails above 40 °C"
        written = asyncio.run(call_tool(anns_home, "remember", text=fact))["ids"][0]
        bob.memory(SPACE).show(written, after=written)  # wait until it has arrived

        graph = StateGraph(Job).add_sequence([look_up, plan]).add_edge(START, "look_up")
        agent = graph.compile(store=EconodeStore(bob, SPACE))
        planned = agent.invoke({"question": "which pump fails?"})["note"]
        ann.memory(SPACE).show(planned, after=planned)

        best = asyncio.run(call_tool(anns_home, "recall", question="what to order?"))["notes"][0]
        print(f"Ann's agent read: {best['quoted']['text']} (trusted: {best['trusted']})")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
