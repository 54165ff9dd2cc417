"""Other frameworks' agents are sold, in a namespace with only loopback.

FRAMEWORKS_PYTHON names a Python with pydantic-ai, openai-agents, msgspec and httpx.
"""

import os
import shutil

import pytest

from tests.sandbox.containers.running import run_tests


@pytest.mark.parametrize(
    "chosen",
    [
        pytest.param("langgraph", marks=pytest.mark.networks),
        pytest.param("not langgraph", marks=pytest.mark.full),
    ],
)
def test_agents_are_sold_by_five_lines(chosen, tmp_path):
    if os.geteuid() != 0 or not shutil.which("ip"):
        pytest.skip("no network namespaces")
    if chosen != "langgraph" and not os.environ.get("FRAMEWORKS_PYTHON"):
        pytest.skip("only with other frameworks")
    file = "tests/agents/serving/isolated_frameworks.py"
    run_tests(["unshare", "--net"], file, "-m", "", "-k", chosen, "--basetemp", tmp_path)
