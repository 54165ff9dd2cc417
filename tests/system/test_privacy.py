"""Ann's work goes to her partner Bob. Bob's guest Cy sells it more cheaply, and Di is idle."""

import re
import shutil
import sys
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import httpx
import pytest

from devnet.bench.jobs.terminal import run_on_terminal
from devnet.manifest import choose_ports
from devnet.processes import stop_all
from node.home.folder import Home
from tests.functions.native.seller import needs_landlock
from tests.legacy.pairs import Pair, open_old_pair
from tests.models import servers
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.timeout(900), needs_landlock]
KINDS = {"command", "order", "function", "prompt", "task", "file", "call"}
FUNCTION = """\
import econode
with econode.Executor(local=0, sealed=False) as pool:
    print(pool.submit(len, open("function.txt").read() * 99).result())
"""
AS_TASK = "import econode; econode.Executor._goes_direct = False\n" + FUNCTION
WORK = """\
import econode, pathlib
with econode.connect() as node:
    order = {"argv": ["cat", "in.txt"], "files": {"in.txt": "MARK-order"}}
    job = node.ask("POST", "/v1/commands", body=order)["id"]
    while node.jobs.get(job)["state"] == "running":
        pass
    assert node.run("echo", "MARK-task") == b"MARK-task"
    assert node.run("copy", pathlib.Path("file.txt")).files
    assert node.call("echo", "MARK-call") == b"MARK-call"
"""
CHEAP = {"ECONODE_AGENT_PRICE_PER_RUN_SECOND": "0.02"}


def join(pair, name, inviter, *words, settings=None):
    line = pair.type(inviter, "invite", "--credits", "50000")["line"]
    (port,) = choose_ports(1)
    pair.programs[name] = "snoop"
    usual, pair.environment = pair.environment, pair.environment | (settings or {})
    pair.environment["PYTHONPATH"] += f":{pair.folder / 'programs'}"
    pair.start(name, "join", line, "--listen", f"/ip4/127.0.0.1/tcp/{port}", *words)
    pair.environment = usual
    pair.wait_trading(name)
    del pair.programs[name]
    return pair.get(name, "status")["peer_id"]


@contextmanager
def open_club(folder, commit=None):
    """Bob and Cy share their machines, and sell the model `small`. Only Cy sells `rare`."""
    (folder / "programs").mkdir()
    shutil.copy(Path(__file__).with_name("snoop.py"), folder / "programs")
    with closing(Pair(folder, commit)) as pair, ExitStack() as stack:
        pair.pair()
        pair.peer_ids = {name: pair.get(name, "status")["peer_id"] for name in pair.names}
        pair.peer_ids["cy"] = join(pair, "cy", "bob", "--share", settings=CHEAP)
        pair.peer_ids["di"] = join(pair, "di", "bob", "--no-share")
        pair.servers = {
            "bob": stack.enter_context(servers.serving(servers.Plain, "small")),
            "cy": stack.enter_context(servers.serving(servers.Plain, "small", "rare")),
        }
        for name, server in pair.servers.items():
            pair.type(name, "serve", "--openai", server.url, "--permanent")
        pair.wait_offer("ann", "native", pair.peer_ids["cy"])
        for kind in ("function", "file"):
            (pair.projects["ann"] / f"{kind}.txt").write_text(f"MARK-{kind}")
        yield pair
        assert pair.count_burned() == 0


def call_api(pair, name, path, body=None):
    home = Home(pair.folder / name)
    url, token = f"{home.load_info().api_url}/{path}", home.token_path.read_text().strip()
    options = {"headers": {"authorization": f"Bearer {token}"}, "timeout": 60, "trust_env": False}
    return httpx.request("POST" if body else "GET", url, json=body, **options)


def chat(pair, model):
    body = {"model": model, "messages": [{"role": "user", "content": "MARK-prompt"}]}
    return call_api(pair, "ann", "openai/v1/chat/completions", body)


def find_marks(pair, name):
    files = (path for path in (pair.folder / name).rglob("*") if path.is_file())
    seen = [path.read_bytes() for path in files if path.stat().st_size < 1 << 24]
    if server := pair.servers.get(name):
        seen.append(str(server.last).encode())
    return {
        kind.decode() for data in seen for kind in re.findall(rb"MARK-([a-z]+?)(?=MARK|\b)", data)
    }


@pytest.mark.parametrize("commit", [None, "f3abfa11"])
def test_a_mark_in_each_kind_of_work_reaches_only_the_partner(tmp_path, commit):
    with open_club(tmp_path, commit) as pair:
        calls = pair.folder / "bob" / "calls"
        for name, command in (("echo", f"tee -a {calls}"), ("copy", "cp {input} {output}")):
            pair.sellers[name] = pair.serve("bob", "--command", command, "--name", name)
            pair.wait_offer("ann", name, pair.peer_ids["bob"])
        pair.run_python("ann", "-c", AS_TASK)
        pair.run_python("ann", "-c", WORK)
        assert chat(pair, "small").is_success
        for kind in ("function", "file"):
            (pair.projects["ann"] / f"{kind}.txt").unlink()
        (pair.projects["ann"] / "command.txt").write_text("MARK-command")
        pair.run("ann", "exec", "--yes", "true")

        for name in ("cy", "di"):
            pair.wait_position(name, pair.get("ann", "status")["position"])
            for task in pair.get(name, "tasks")["tasks"]:
                assert call_api(pair, name, f"v1/tasks/{task['id']}/result").text == "asked"
        found = {name: find_marks(pair, name) & KINDS for name in ("bob", "cy", "di")}
    if commit is None:
        assert found == {"bob": KINDS, "cy": set(), "di": set()}
    else:
        assert found["cy"] >= {"order", "function", "task", "file"}
        assert found["di"] >= {"function", "task", "file"}


def test_a_stranger_and_a_new_price_each_take_one_yes(tmp_path):
    def refuse(*words, code=1):
        return " ".join(pair.run_python("ann", *words, code=code).split())

    with open_club(tmp_path) as pair:
        bob, cy = pair.peer_ids["bob"], pair.peer_ids["cy"]
        lists = {name: pair.get(name, "trusted")["readers"]["accounts"] for name in ("ann", "cy")}
        assert lists["ann"] == [{"peer_id": bob, "reason": "invited"}]
        assert lists["cy"] == [{"peer_id": bob, "reason": "inviter"}]

        pair.run("ann", "peers", "--disallow", bob)
        allow = f"econode peers --allow {cy}"
        wait_until(lambda: allow in chat(pair, "rare").text, "the refusal", 60)
        assert allow in refuse("-c", FUNCTION)
        assert allow in refuse("-m", "node.cli", "exec", "true", code=125)
        pair.run("ann", "exec", "--yes", "--on", cy, "true")
        pair.run("ann", "exec", "true")
        assert allow in refuse("-c", FUNCTION)

        pair.run("ann", "peers", "--allow", cy)
        assert chat(pair, "rare").is_success
        pair.run_python("ann", "-c", FUNCTION)

        stop_all([pair.nodes["cy"]])
        pair.environment["ECONODE_AGENT_PRICE_PER_RUN_SECOND"] = "0.25"
        pair.start("cy")

        def is_dear(node):
            return any(bid["too_dear"] for bid in node.ask("GET", "/v1/commands/bids")["bids"])

        pair.run("bob", "share", "off")
        pair.wait("ann", is_dear, "see the new price")
        accept = f"econode peers --accept-price {cy}"
        assert accept in refuse("-m", "node.cli", "exec", "--yes", "true", code=125)
        assert accept in refuse("-c", FUNCTION)
        assert accept in refuse("-c", AS_TASK)
        pair.run("ann", "exec", "--budget", "50", "true")
        pair.run_python("ann", "-c", FUNCTION.replace("local=0", "local=0, budget=5000"))
        assert accept in refuse("-m", "node.cli", "exec", "true", code=125)
        assert "--work" in pair.run("ann", "peers", "--accept-price", cy, code=1)
        for work in ("commands", "functions"):
            pair.run("ann", "peers", "--accept-price", cy, "--work", work)
        pair.run("ann", "exec", "true")
        pair.run_python("ann", "-c", FUNCTION)


AGENT = """\
import asyncio, os, sys
from mcp import Client, StdioServerParameters
async def main():
    words = ["-m", "node.cli", "mcp", "--folder", "."]
    server = StdioServerParameters(command=sys.executable, args=words, env=dict(os.environ))
    async with Client(server) as tools:
        for tool, arguments in (
            ("run_command", {"command": "cat a.txt"}),
            ("remember", {"text": "the data is in a.txt"}),
            ("recall", {"question": "data"}),
        ):
            result = await tools.call_tool(tool, arguments)
            assert not result.is_error, result
asyncio.run(main())
"""


def count_interruptions(folder, commit):
    """The questions and refusals of a day: 20 runs in two projects, a sweep, a chat, an agent."""
    folder.mkdir()
    with open_old_pair(folder, commit) as pair, servers.serving(servers.Plain, "small") as server:
        pair.type("bob", "serve", "--openai", server.url, "--permanent")
        first, second = pair.projects.values()
        steps = [(x, "-m", "node.cli", "exec", "cat", "a.txt") for x in (first, second) * 10]
        steps.append((first, "-m", "node.cli", "exec", "--each", "*.txt", "cat", "{}"))
        steps.append((first, "-c", AGENT))
        variables = pair.list_variables("ann")
        sessions = [run_on_terminal([sys.executable, *x[1:]], x[0], variables, "o") for x in steps]
        assert chat(pair, "small").is_success
    return sum(x.questions for x in sessions), [x.text for x in sessions if x.exit_code]


def test_an_ordinary_day_has_no_more_questions_than_under_0_7(tmp_path):
    before = count_interruptions(tmp_path / "before", "f3abfa11")
    assert count_interruptions(tmp_path / "after", None) == before == (2, [])
