"""Commands through Python, `--json`, MCP and HTTP, on a network that `up` and `join` have made."""

import io
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tomllib
from functools import partial
from importlib.metadata import distribution
from subprocess import PIPE

import anyio
import httpx
import pytest
from mcp import Client, StdioServerParameters
from packaging.requirements import Requirement

import econode
from econode import async_commands, commands
from econode.exec.formats.messages import Done, Forget
from econode.exec.formats.queue_messages import Follow, Following
from econode.machine.package_index import find_uv
from econode.workspace import Workspace
from node.exec.commands.connection import open_link
from node.home.folder import Home
from node.problem import Problem
from tests.exec.home_system import converse
from tests.exec.oracle import Oracle
from tests.exec.test_on_nodes import ECONODE, GATED, lab, user  # noqa: F401
from tests.exec.trips import shell
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.system.network import ROOT
from tests.system.pages import BLOCK

# ruff: noqa: F811 (the fixtures `lab` and `user`)
EXAMPLES = dict(BLOCK.findall((ROOT / "docs" / "automation.md").read_text()))


@pytest.fixture(autouse=True)
def _as_the_user(user, _own_cache, monkeypatch):
    for name, value in user.variables.items():
        monkeypatch.setenv(name, value)
    monkeypatch.chdir(user.folder)


def make_token(lab, *options):
    return lab.type("buyer", "token", "new", "t" + os.urandom(4).hex(), *options)["secret"]


class ThroughPython:
    """The oracle's way through `econode.commands`."""

    is_trusted = False

    def __init__(self, folder):
        self.folder = folder

    def run(self, script, **options):
        options |= {"cwd": self.folder, "yes": True, "cores": 1}
        try:
            done = commands.run(script, shell=True, capture_output=True, text=True, **options)
        except econode.CommandFailed as failure:
            if failure.type != "undelivered":  # as for a database that is open here
                raise
            done = failure
        self.job = done.summary.job
        self.exit_code = getattr(done, "returncode", 125)
        return done.stdout, "\n".join(done.summary.notes)

    def start(self, script):
        self.run(script, detach=True)
        return self.job

    def finish(self, job):
        with commands.attach(job, stdout=PIPE, text=True) as command:
            output, self.exit_code = command.stdout.read(), command.wait()
            return output, "\n".join(command.summary.notes)

    def accept(self, paths):
        self.exit_code = 0
        try:
            return "\n".join(commands.fetch(self.job, accept=paths).notes)
        except econode.CommandFailed as failure:  # a folder's own source stays held
            self.exit_code = 125
            return "\n".join(failure.summary.notes)


def test_the_oracle_passes_through_python(user, monkeypatch):
    monkeypatch.chdir(user.folder.parent)
    oracle = Oracle(ThroughPython(user.folder), user.lab.folder / "cache/replaced", 2)
    for step in dict.fromkeys((oracle.run, *oracle.steps, *oracle.concurrent_steps)):
        if step not in (oracle.each, oracle.agent):
            oracle.perform(step)


def test_python_gets_the_commands_own_bytes_and_econodes_failures(user):
    (user.folder / "json.py").write_text("1/0")
    with pytest.raises(econode.CommandFailed, match="yes=True"):
        commands.run(["true"])
    options = {"input": b"\xff", "env": {"A": "b"}, "yes": True, "check": True}
    with pytest.raises(subprocess.CalledProcessError) as raised:
        commands.run("cat; printf $A >&2; exit 3", shell=True, capture_output=True, **options)
    assert (raised.value.returncode, raised.value.stdout, raised.value.stderr) == (3, b"\xff", b"b")
    with pytest.raises(subprocess.TimeoutExpired):
        commands.run(["sleep", "999"], timeout=0.5)
    user.wait_idle()


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_an_async_command_streams_fetches_and_cancels(backend):
    async def drive():
        done = await async_commands.run(
            ["cat"], input="é", capture_output=True, text=True, yes=True
        )
        assert done.stdout == "é"
        async with await async_commands.start(GATED, shell=True, stdout=PIPE) as command:
            assert await command.stdout.receive() == b"begun\n"
            so_far = await async_commands.fetch(command.job)
            assert (so_far.running, so_far.arrived) == (True, ["starts.txt"])
            await command.cancel()
            assert await command.wait() == 125
        assert "cancelled" in command.summary.error["detail"]

    anyio.run(drive, backend=backend)


def test_the_manuals_program_runs_with_the_client_alone(user, tmp_path):
    """The environment gets only the packages and dependencies that the client declares."""
    declared = tomllib.loads((ROOT / "client/pyproject.toml").read_text())
    site = tmp_path / "site"
    for package in declared["tool"]["setuptools"]["packages"]:
        folder = package.replace(".", "/")
        (site / folder).mkdir(parents=True)
        for module in (ROOT / folder).glob("*.py"):
            shutil.copy(module, site / folder)
    waiting = declared["project"]["dependencies"]
    for required in map(Requirement, waiting):
        if required.marker is None or required.marker.evaluate({"extra": ""}):
            installed = distribution(required.name)
            waiting += installed.requires or []
            for top in {file.parts[0] for file in installed.files}:
                if not (site / top).exists():
                    (site / top).symlink_to(installed.locate_file(top))
    (site / "bin").mkdir()
    (site / "bin/uv").symlink_to(find_uv())
    (user.folder / "names.txt").write_text("bob\nann\n")
    words = [sys.executable.replace(sys.prefix, user.variables["VIRTUAL_ENV"]), "-u", "-c"]
    program = f"import sys; sys.path.append({str(site)!r})\n{EXAMPLES['python']}"
    out = subprocess.check_output([*words, program], env=user.variables, text=True)
    assert re.fullmatch(r"\['sorted.txt'\] 0\.\d+\nann\n\n2 names.txt\n", out)


def test_a_shell_under_a_token_gets_json_and_stays_within_its_rights(lab, user, monkeypatch):
    shell(user.folder, "echo KEY=1 >.env")
    out, errors = user.sh("echo hi | tee a.csv b.py ~/.cache/x; exit 3", "--json", code=3)
    owners = json.loads(out)
    expected = {"exit_code": 3, "arrived": ["a.csv"], "held": {"b.py": "code"}, "error": None}
    assert owners | expected | {"stayed_home": {".env": "secret"}} == owners
    assert ("hi\n" in errors, owners["cost"] > 0) == (True, True)
    user.variables["ECONODE_TOKEN"] = make_token(lab, "--may", "trade", "--spend", "1")
    spent = json.loads(
        user.sh("ls ~/.cache/x || echo >c.csv; sleep 999", "--json", "--cores", "4", code=125)[0]
    )
    assert (spent["error"]["type"], spent["held"]["c.csv"]) == ("limit-reached", "unfinished")
    assert 0 < spent["cost"] <= 1
    fetch = "job", "fetch", owners["job"], "--accept", "--json"
    assert json.loads(user.type(*fetch, code=125)[0])["error"]["type"] == "not-own-work"
    assert "owner" in user.type("--", "peers", "--trust", lab.peer_ids["seller"], code=1)[1]
    with monkeypatch.context() as patch:
        patch.setenv("ECONODE_TOKEN", user.variables["ECONODE_TOKEN"])
        with open_link(None) as link:
            link.job = spent["job"]
            with pytest.raises(Problem, match="only the node's owner"):
                link.make_seller(spent["partner"]).ask(Forget(bytes(user.folder)), Done)
            follow = Follow(bytes(16), 1, after=((bytes.fromhex(owners["job"].ljust(64, "0")), 1),))
            with pytest.raises(Problem, match="only the node can pass on"):
                link.make_seller(spent["partner"]).ask(follow, Following)
    with pytest.raises(econode.CommandFailed, match="typo"):
        commands.fetch(owners["job"], accept=["typo"])
    user.variables["ECONODE_TOKEN"] = ""
    assert "empty" in user.sh("true", code=125)[1]


def connect_agent(user, *options):
    return Client(
        StdioServerParameters(command=ECONODE, args=["mcp", *options], env=user.variables)
    )


async def call(client, tool, **arguments):
    result = await client.call_tool(tool, arguments)
    return result.content[0].text if result.is_error else result.structured_content


def test_a_named_variable_goes_or_stays_only_by_an_answer(user):
    def sweep(*options):
        user.type("exec", "-y", "--each", "list", "--resume", *options, "sh", "a.sh")
        return (user.folder / "1.csv").read_text()

    shell(user.folder, "echo 'echo ${SCALE:-1} | tee $1.csv' >a.sh; echo 1 >list")
    user.variables["SCALE"] = "1000"
    assert "--no-env SCALE" in user.sh("sh a.sh x", code=125)[1]
    assert not (user.folder / "x.csv").exists()
    assert user.sh("sh a.sh x", "--no-env", "SCALE")[0] == "1\n"
    assert "asks   the variable SCALE" in user.type("exec", "--dry-run", "sh", "a.sh")[0]
    code, _ = converse(
        [ECONODE, "exec", "--no-system", "sh", "a.sh", "x"],
        "y",
        cwd=user.folder,
        env=user.variables,
    )
    assert (code, (user.folder / "x.csv").read_text()) == (0, "1000\n")
    assert sweep() == "1000\n"
    user.variables["SCALE"] = "2000"
    assert sweep() == "2000\n"
    user.type("exec", "--forget", "-y")
    user.sh("sh a.sh x", code=125)


@pytest.mark.full
def test_a_detached_a_following_and_a_checked_command_get_an_agreed_variable(user):
    user.variables["SCALE"] = "1000"
    line = [ECONODE, "exec", "--no-system", "printenv", "SCALE"]
    assert converse(line, "y", cwd=user.folder, env=user.variables)[0] == 0
    first = user.sh("echo $SCALE >a.csv", "--detach")[0].strip()
    assert user.sh("cat a.csv; echo $SCALE", "--after", first)[0] == "1000\n1000\n"
    assert user.sh("echo $SCALE", "--check")[0] == "1000\n"


@pytest.mark.full
async def test_a_programs_own_env_is_the_answer_for_a_command_and_a_step(lab, user, monkeypatch):
    monkeypatch.setenv("SCALE", user.variables.setdefault("SCALE", "1000"))
    line, captured = "echo ${SCALE:-1}", {"shell": True, "capture_output": True, "text": True}
    with Workspace(yes=True, cores=1) as space:
        for run in (
            space.run,
            partial(commands.run, yes=True),
            partial(commands.run, inside=space.job),
        ):
            with pytest.raises(econode.CommandFailed, match=r"env=\{'SCALE'"):
                run(line, **captured)
            assert run(line, env={}, **captured).stdout == "1\n"
    with Workspace(env={"SCALE": "2"}) as space:
        assert space.run(line, **captured).stdout == "2\n"
    async with connect_agent(user, "--folder", ".", "--partner", lab.peer_ids["seller"]) as agent:
        for way in ({}, {"workspace": True}):
            assert '"env": {"SCALE"' in await call(agent, "run_command", command=line, **way)
            done = await call(agent, "run_command", command=line, env={"SCALE": "3"}, **way)
            assert done["output"] == "3\n"


async def test_an_agent_reads_long_output_resumes_a_job_and_cannot_widen_its_reach(lab, user):
    (elsewhere := user.folder.parent / "elsewhere").mkdir()
    foreign = commands.run(["true"], yes=True).summary.job
    (elsewhere / "private.csv").touch()
    (user.folder.parent / "econode.toml").write_text('include = ["elsewhere"]')
    partners = "--partner", "absent", "--partner", lab.peer_ids["seller"]
    async with connect_agent(user, "--folder", ".", *partners) as agent:
        done = await call(
            agent,
            "run_command",
            command="ls ../*/private.csv 2>/dev/null; seq 9000 | tee a.csv b.py; exit 1",
        )
        assert (done["exit_code"], done["arrived"], done["held"]) == (1, ["a.csv"], ["b.py (code)"])
        assert (len(done["output"]) < 9_000, done["output"][-5:]) == (True, "9000\n")
        whole = ""
        part = done
        while cut := re.search(r"\n\[cut .*offset=(\d+)", part["output"]):
            whole += part["output"][: cut.start()]
            part = await call(agent, "follow_command", job=done["job"], offset=int(cut[1]))
        assert whole + part["output"] == (user.folder / "a.csv").read_text()
        assert "nothing was done" in await call(agent, "run_command", command="ls", cwd="..")
        for tool in ("follow_command", "fetch_files", "cancel_command"):
            assert "has started no job" in await call(agent, tool, job=foreign)
        assert "has started no job" in await call(
            agent, "run_command", command="ls", inside=foreign
        )
        kept = await call(agent, "run_command", command=GATED, detach=True)
        assert (await call(agent, "run_command", command="sleep 999", wait_seconds=0))["running"]
    async with connect_agent(user, "--folder", str(elsewhere)) as agent:
        assert "not started in the folder" in await call(agent, "cancel_command", job=kept["job"])
    async with connect_agent(user) as agent:
        while not (await call(agent, "follow_command", job=kept["job"], wait_seconds=0.2))[
            "output"
        ]:
            pass
        assert (await call(agent, "fetch_files", job=kept["job"]))["arrived"] == ["starts.txt"]
        assert "cancelled" in (await call(agent, "cancel_command", job=kept["job"]))["stopped"]
        user.wait_idle()
        user.type("exec", "--forget", "-y")
        assert "ask the owner" in await call(agent, "run_command", command="true")


def open_api(lab, *options):
    url = Home(lab.folder / "buyer").load_info().api_url
    headers = {"authorization": f"Bearer {make_token(lab, '--may', 'trade', *options)}"}
    return httpx.Client(base_url=url, headers=headers, trust_env=False, timeout=120)


@pytest.mark.skipif(not all(map(shutil.which, ("curl", "jq"))), reason="there is no curl or jq")
def test_the_manuals_curl_lines_run(lab, user):
    user.variables["NODE"] = Home(lab.folder / "buyer").load_info().api_url
    user.variables["ECONODE_TOKEN"] = make_token(lab, "--may", "trade", "--spend", "500/day")
    (user.folder / "names.txt").write_text("bob\nann\n")
    out = subprocess.check_output(["bash", "-ec", EXAMPLES["bash"]], env=user.variables, text=True)
    job = user.read_job()
    assert out == (user.folder / job["id"] / "sorted.txt").read_text() == "ann\nbob\n"
    assert not job["unfetched"]


def test_an_order_runs_once_for_its_own_token_and_stops_at_its_limit(lab):
    script = "head -c 3000000 /dev/urandom >big; rm a/b; ln -s /etc out; sleep 999"
    order = {"argv": ["sh", "-c", script], "files": {"a/b": "c"}, "cores": 4}
    with open_api(lab, "--spend", "1") as api, open_api(lab, "--spend", "9") as other:
        sent = {"json": order, "headers": {"idempotency-key": "once"}}
        (job,) = {api.post("/v1/commands", **sent).json()["id"] for _ in range(2)}
        while not (part := api.get(f"/v1/jobs/{job}/output?wait=true").json())["ended"]:
            pass
        assert (part["exit_code"], "limit" in part["failure"]) == (None, True), part["failure"]
        changes = api.get(f"/v1/jobs/{job}/changes").json()["changes"]
        assert [change["kind"] for change in changes] == ["deleted", "file", "link"]
        with tarfile.open(fileobj=io.BytesIO(api.get(f"/v1/jobs/{job}/files").content)) as files:
            assert {x.name: len(files.extractfile(x).read()) for x in files} == {"big": 3_000_000}
        assert api.post("/v1/commands", json=order).json()["title"] == "limit reached"
        for route in ("output", "changes", "files"):
            assert other.get(f"/v1/jobs/{job}/{route}").status_code == 403
        assert (
            "expected a package" in other.post("/v1/commands", json=order | {"tools": ["/a"]}).text
        )


def test_long_commands_leave_a_part_of_their_tokens_limit_to_the_next(lab):
    with open_api(lab, "--spend", "500/day") as api:
        jobs = []
        for _ in range(4):
            jobs.append(api.post("/v1/commands", json={"argv": ["sleep", "999"]}).json()["id"])
            api.post(f"/v1/jobs/{jobs[-1]}/cover").raise_for_status()  # raises its reservation
        for job in jobs:
            assert api.post(f"/v1/jobs/{job}/cancel").json()["state"] == "cancelled"
