"""The same commands through the command line, Python, MCP and HTTP."""

import io
import json
import re
import shutil
import tarfile
import venv
from contextlib import closing
from subprocess import DEVNULL, PIPE

import pytest
from msgspec.structs import asdict

import econode
from devnet.bench.jobs.lab import Lab
from econode import commands
from econode.exec.describe.interfaces import list_offered
from econode.exec.describe.option import Interface
from econode.exec.formats import messages
from econode.exec.formats.container_paths import HOME
from tests.exec.test_interfaces_on_nodes import (
    _as_the_user,  # noqa: F401
    call,
    connect_agent,
    open_api,
)
from tests.exec.test_on_nodes import user  # noqa: F401
from tests.exec.trips import shell
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.system.network import ROOT
from tests.waiting import wait_until

# ruff: noqa: F811 (the fixture `user`)
ZONE = "<+0545>-5:45"
OF_THE_PROJECT = ("job", "path", "manifests", "included", "environment", "umask")
OF_THE_MOMENT = ("rate", "is_merged", "cache")
"""The fields that depend on the uploaded files, the load, and the caller's streams and token."""


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    folder = tmp_path_factory.mktemp("four")
    variables = {"ECONODE_AGENT_WORKERS": "4", "ECONODE_AGENT_CORES": "4", "TZ": ZONE}
    variables |= {"PYTHONPATH": str(ROOT), "ORDERS_FILE": str(folder / "orders")}
    with closing(Lab(folder, ["buyer", "seller"], variables)) as lab:
        lab.programs["seller"] = "tests.exec.order_recorder"
        lab.pair()
        venv.create(lab.folder / "environment", symlinks=True)
        lab.peer_ids = {name: lab.type(name, "id")["peer_id"] for name in lab.names}
        yield lab
        assert lab.count_burned() == 0


class Ways:
    """Runs a line detached. Each way returns its exit code and output, or a refusal."""

    def __init__(self, user, agent, api):
        self.user, self.agent, self.api = user, agent, api
        self.job = ""

    async def run(self, interface, line, **fields):
        offered = list_offered(interface)
        given = {offered[field].name: value for field, value in fields.items()}
        if "memory_bytes" in fields and interface is not Interface.HTTP:
            given[offered["memory_bytes"].name] = f"{fields['memory_bytes'] >> 20}MiB"
        return await getattr(self, f"_through_{interface.name.lower()}")(line, given)

    async def _through_cli(self, line, given):
        words = [str(word) for pair in given.items() for word in pair]
        words = ["exec", "-y", "--json", "--detach", *words, "sh", "-c", line]
        summary = json.loads(self.user.start(*words, stdin=DEVNULL).communicate(timeout=120)[0])
        if error := summary["error"]:
            return f"{error['detail']}; {error['remedy']}"
        self.job = summary["job"]
        process = self.user.start("job", "logs", "-f", self.job)
        output = process.communicate(b"", 120)[0].decode()
        self.user.type("job", "fetch", self.job)
        return process.returncode, output

    async def _through_python(self, line, given):
        try:
            self.job = commands.run(line, shell=True, yes=True, detach=True, **given).summary.job
        except econode.CommandFailed as failure:
            return f"{failure.detail}; {failure.remedy}"
        with commands.attach(self.job, stdout=PIPE, text=True) as command:
            output = command.stdout.read()
        return command.returncode, output

    async def _through_mcp(self, line, given):
        result = await call(self.agent, "run_command", command=line, detach=True, **given)
        if isinstance(result, str):
            return result.partition(": ")[2]
        self.job, output = result["job"], result["output"]
        while result["running"]:
            result = await call(self.agent, "follow_command", job=self.job)
            output += result["output"]
        return result["exit_code"], output

    async def _through_http(self, line, given):
        order = {"argv": ["sh", "-c", line], "files": {"in.txt": "41\n"}, **given}
        response = self.api.post("/v1/commands", json=order).json()
        if "detail" in response:
            return f"{response['detail']}; {response['remedy']}"
        self.job = response["id"]
        exit_code, output = finish(self.api, self.job)
        for name, text in download(self.api, self.job).items():
            (self.user.folder / name).write_text(text)
        return exit_code, output

    def read_order(self):
        lines = (self.user.lab.folder / "orders").read_text().split()
        orders = (messages.decode(bytes.fromhex(line), messages.Order) for line in lines)
        order = next(each for each in orders if each.job.hex().startswith(self.job))
        return {x: y for x, y in asdict(order).items() if x not in OF_THE_PROJECT + OF_THE_MOMENT}


def finish(api, job):
    part, output = {"next_offset": 0, "ended": False}, ""
    while not part["ended"]:
        part = api.get(f"/v1/jobs/{job}/output?wait=true&offset={part['next_offset']}").json()
        output += "".join(piece["text"] for piece in part["pieces"])
    return part["exit_code"], output


def download(api, job):
    with tarfile.open(fileobj=io.BytesIO(api.get(f"/v1/jobs/{job}/files").content)) as files:
        return {each.name: files.extractfile(each).read().decode() for each in files}


def open_agent(user):
    return connect_agent(user, "--folder", ".", "--partner", user.lab.peer_ids["seller"])


async def test_orders_results_and_refusals_are_the_same_in_all_four(lab, user, monkeypatch):
    monkeypatch.setenv("TZ", user.variables.setdefault("TZ", ZONE))
    (user.folder / "in.txt").write_text("41\n")
    line = "echo $(($(cat in.txt) + 1)) $(date +%z) | tee out.csv; exit 3"
    with open_api(lab, "--spend", "500") as api:
        async with open_agent(user) as agent:
            ways = Ways(user, agent, api)
            for fields in ({}, {"cores": 2, "memory_bytes": 256 << 20, "gpus": 0, "budget": 99}):
                orders = []
                for interface in Interface:
                    assert await ways.run(interface, line, **fields) == (3, "42 +0545\n"), interface
                    assert (user.folder / "out.csv").read_text() == "42 +0545\n"
                    (user.folder / "out.csv").unlink()
                    orders.append(ways.read_order())
                for order in orders[1:]:
                    assert order == orders[0]
                assert orders[0]["borrows"] == (not fields)
            for fields, cause in (
                ({"cores": 5}, "it shares only 4 cores"),
                ({"memory_bytes": 1 << 49}, "it gives a command at most"),
                ({"gpus": 1}, "it gives you 0 GPUs; its owner grants"),
            ):
                refusals = [await ways.run(interface, "true", **fields) for interface in Interface]
                # HTTP names a seller by its id, and MCP names the job.
                (refusal,) = {re.sub(r"command\. [^:]*:|; $| \(job \w+\)", "", x) for x in refusals}
                assert cause in refusal


def test_a_remedy_has_the_names_of_its_interface(lab, user):
    lacking = next(x for x in ("julia", "octave", "pandoc", "gnuplot") if not shutil.which(x))
    with open_api(lab, "--spend", "9") as api:
        refusal = api.post("/v1/commands", json={"argv": [lacking]}).json()["detail"]
    assert f'"tools": ["{lacking}"] brings it' in refusal
    with pytest.raises(ValueError, match=r"^verify=True compares .* leave out detach=True$"):
        commands.run(["true"], verify=True, detach=True)


def test_python_runs_a_sweep_at_partners_and_resumes_it(user):
    shell(user.folder, "echo 1 >a.txt; echo x >b.txt")
    line = "grep -q 1 {} && echo $HOME >{.}.csv"
    done = commands.run(line, shell=True, each="*.txt", yes=True, capture_output=True)
    assert (done.returncode, list(done.summary.failed_inputs)) == (1, ["b.txt"])
    assert "resume=True runs only the failed" in done.summary.notes[-1]
    assert (user.folder / "a.csv").read_text().strip() == HOME
    (user.folder / "b.txt").write_text("1")
    done = commands.run(line, shell=True, each="*.txt", resume=True, check=True)
    assert done.summary.arrived == ["b.csv"]
    job = commands.run("echo {} >{#}.csv", shell=True, each=["a b", "$c"], detach=True).summary.job
    assert commands.attach(job).summary.exit_code == 0
    assert [(user.folder / x).read_text() for x in ("1.csv", "2.csv")] == ["a b\n", "$c\n"]


async def test_an_agent_chains_sweeps_within_its_folder(user):
    shell(user.folder, "seq 2 >list.txt; echo KEY=hush >.env; echo hush >../x.txt; ln -s .. up")
    (elsewhere := user.folder.parent / "elsewhere").mkdir()
    foreign = commands.run(["true"], cwd=elsewhere, yes=True).summary.job
    async with open_agent(user) as agent:
        sweep = await call(
            agent, "run_command", command="echo {} >{}.csv", each="list.txt", detach=True
        )
        done = await call(agent, "run_command", command="cat ?.csv", after=sweep["job"])
        assert (done["exit_code"], done["output"]) == (0, "1\n2\n")
        done = await call(agent, "run_command", command="exit {}", each=["0", "7"])
        assert [x.partition(",")[0] for x in done["failed_inputs"]] == ["7 (exit code 7"]
        for each in (".env", "../x.txt", "up/x.txt", "u?/*.txt", "/etc/*", "~/*", ["/etc/passwd"]):
            refusal = await call(agent, "run_command", command="echo {}", each=each)
            is_list = isinstance(each, list)
            cause = "outside the project's folder" if is_list else "among those that go to partners"
            assert cause in refusal, each
            assert "hush" not in refusal
        refusal = await call(agent, "run_command", command="true", after=foreign)
        assert "has started no job" in refusal
        refusal = await call(agent, "run_command", command="true", check=True)
        assert "this machine never checks for a token" in refusal
    async with open_agent(user) as agent:  # a later session finds a detached sweep
        assert (await call(agent, "follow_command", job=sweep["job"]))["exit_code"] == 0


def test_an_uploaded_command_starts_from_the_changes_of_those_before_it(lab, user):
    def order(api, line, **fields):
        body = {"argv": ["sh", "-c", line], "files": {"n.txt": "1\n"}, "cores": 1, **fields}
        return api.post("/v1/commands", json=body).json()

    with open_api(lab, "--spend", "500") as api, open_api(lab, "--spend", "9") as other:
        first = order(api, "touch starts.txt; until [ -e gate ]; do sleep .1; done; echo 2 >>n.txt")
        second = order(api, "cp n.txt copy.txt", after=first["id"])
        third = order(api, "cat n.txt copy.txt", after=second["id"][:12])
        assert (second["chain"], third["after"]) == ("waiting", second["id"])
        assert order(other, "true", after=first["id"])["status"] == 403
        assert "for this `project`" in order(api, "true", after=first["id"], project="b")["detail"]
        wait_until(
            lambda: sorted(lab.folder.glob("seller/commands/*/checkouts/*/starts.txt")), "it", 60
        )
        user.open_gate()
        assert finish(api, third["id"]) == (0, "1\n2\n1\n2\n")
        failed = order(api, "exit 1")
        finish(api, failed["id"])
        wait_until(
            lambda: api.get(f"/v1/jobs/{failed['id']}").json()["state"] == "failed", "it", 60
        )
        assert "has not succeeded" in order(api, "true", after=failed["id"])["detail"]
