"""Agents of other frameworks are sold by a few added lines, and hired from another node.

`test_frameworks.py` runs this file in a namespace with only loopback.
"""

import os
import subprocess
import sys

import pytest

from tests.agents.ranking.conftest import BUYER, bazaar, founded_bazaar, node  # noqa: F401
from tests.agents.serving.stand_in_model import serve_model
from tests.system.network import ROOT

# ruff: noqa: F811 (the fixtures `bazaar` and `node`)

QUIET = {"LANGSMITH_TRACING": "false", "OPENAI_AGENTS_DISABLE_TRACING": "1", "DO_NOT_TRACK": "1"}
ADDED = """
import econode
@econode.capability(price=5, name="{name}")
async def ask(question: str) -> {result}:
    return {call}
ask.serve()
"""
WEATHER = '''
def get_weather(city: str) -> str:
    """Says the weather in a city."""
    return f"sunny in {city}"
'''
LANGGRAPH = f"""
from langchain_openai import ChatOpenAI
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
{WEATHER}
model = ChatOpenAI(model="any").bind_tools([get_weather])
async def think(state: MessagesState):
    return {{"messages": [await model.ainvoke(state["messages"])]}}
graph = StateGraph(MessagesState).add_node(think).add_node(ToolNode([get_weather]))
graph.add_edge(START, "think").add_edge("tools", "think")
agent = graph.add_conditional_edges("think", tools_condition).compile()
"""
PYDANTIC_AI = """
from pydantic import BaseModel
from pydantic_ai import Agent
class Location(BaseModel):
    city: str
agent = Agent("openai:any", output_type=Location)
"""
OPENAI_AGENTS = f"""
from agents import Agent, Runner, function_tool
{WEATHER}
agent = Agent(name="Assistant", instructions="Be helpful.", tools=[function_tool(get_weather)])
"""
HEARD = "I hear: sunny in Paris"
AGENTS = {
    "langgraph": (
        LANGGRAPH,
        ("str", '(await agent.ainvoke({"messages": [question]}))["messages"][-1].content'),
        HEARD,
    ),
    "pydantic-ai": (
        PYDANTIC_AI,
        ("Location", "(await agent.run(question)).output"),
        {"city": "Paris"},
    ),
    "openai-agents": (
        OPENAI_AGENTS,
        ("str", "(await Runner.run(agent, question)).final_output"),
        HEARD,
    ),
}


@pytest.fixture(scope="module", autouse=True)
def loopback():
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


@pytest.mark.parametrize("name", AGENTS)
def test_an_agent_is_sold_by_five_lines(bazaar, node, name, tmp_path):
    agent, (result, call), expected = AGENTS[name]
    program = tmp_path / "agent.py"
    program.write_text(agent + ADDED.format(name=name, result=result, call=call))
    python = sys.executable if name == "langgraph" else os.environ["FRAMEWORKS_PYTHON"]
    with serve_model() as url:
        environment = os.environ | QUIET | {"OPENAI_BASE_URL": url, "OPENAI_API_KEY": "none"}
        environment |= {"ECONODE_HOME": str(bazaar.lab.folder / "bob"), "PYTHONPATH": str(ROOT)}
        with subprocess.Popen([python, program], env=environment) as seller:
            try:
                bazaar.lab.wait_offer(BUYER, name, bazaar.ids["bob"])
                for order in (node.run, node.call) * 2:
                    assert order(name, "How is the weather in Paris?").value == expected
            finally:
                seller.terminate()
