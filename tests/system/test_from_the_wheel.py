"""The three tutorials as written: from a built wheel, as two ordinary users on two machines."""

import os
import re
import shutil
import signal
import stat
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from devnet.scripted_model import serving
from econode.machine.package_index import make_command
from tests.system import namespaces
from tests.system.network import ROOT, wait_until
from tests.system.pages import list_shown

PYTHON = os.path.realpath(sys._base_executable)
needs_public_python = pytest.mark.skipif(
    not all(folder.stat().st_mode & stat.S_IXOTH for folder in Path(PYTHON).parents),
    reason=f"other users cannot run the Python at {PYTHON}",
)
LIBRARIES = "libp2p==0.8.1\npandas\npyarrow\nopenai\nlanggraph\n"


def fill_index(index):
    """The machines reach no index, so a folder stands in for it. Returns Econode's wheel."""
    source, pip = index.with_name("source"), (sys.executable, "-m", "pip", "-q")
    subprocess.run(["git", "clone", "-q", ROOT, source], check=True)
    subprocess.run([*pip, "wheel", "--no-deps", "-w", index, source], check=True)
    (wheel,) = index.iterdir()
    (override := source / "override.txt").write_text("fastecdsa==4.0.0")
    command, environment = make_command("compile")
    command.remove("--only-binary=:all:")
    (excluded := source / "excluded.txt").write_text("coincurve\nminiupnpc\n")
    command += ["--excludes", excluded]
    wanted, pins = f"{wheel}[native,mcp]\n{LIBRARIES}".encode(), source / "pins.txt"
    command += ["-", "--overrides", override, "--no-emit-package", "econode", "-o", pins]
    subprocess.run(command, input=wanted, env=environment, check=True)
    subprocess.run([*pip, "wheel", "--no-deps", "-w", index, "-r", pins], check=True)
    return wheel


class Owner:
    def __init__(self, folder, machine, user, stack):
        self.home, self.machine, self.user, self.stack = folder / str(user), machine, user, stack
        self.home.mkdir(0o700)
        os.chown(self.home, user, user)
        self.environment = {
            "HOME": str(self.home),
            "PATH": f"{self.home}/.venv/bin:{folder}:/usr/bin:/bin",
            "UV_CONFIG_FILE": str(folder / "uv.toml"),
            "ECONODE_SHARING_PRIORITY": "normal",  # else other tests count as the owner's load
        }
        self.type(f"uv venv --python {PYTHON}")

    def start(self, command):
        log = self.home / f"{os.urandom(4).hex()}.log"
        who = {"user": self.user, "group": self.user, "extra_groups": [], "env": self.environment}
        with namespaces.inside(self.machine), log.open("w") as out:
            where = {"cwd": self.home, "stdout": out, "stderr": out, "start_new_session": True}
            process = subprocess.Popen(["bash", "-c", command], **who, **where)
        self.stack.callback(lambda: print(log.read_text()[-3_000:]))
        self.stack.callback(process.wait)
        self.stack.callback(process.send_signal, signal.SIGTERM)
        return process, log

    def type(self, command):
        if command.startswith("# python"):
            (self.home / "shown.py").write_text(command)
            command = "python shown.py"
        process, log = self.start(command)
        assert process.wait(300) == 0, command
        return log.read_text()

    def run_until(self, command, pattern):
        _, log = self.start(command)
        return wait_until(lambda: re.search(pattern, log.read_text()), pattern, 120)[0].strip()


def find_peer(text):
    return re.search(r"12D3KooW\w{44}", text)[0]


def pool_machines(ann, bob):
    *_, write, analyse = list_shown(ROOT / "docs" / "pool.md")
    for buyer, seller in ((ann, bob), (bob, ann)):
        buyer.type("uv pip install pandas pyarrow")
        buyer.type(write)
        *means, last = buyer.type(analyse).splitlines()
        assert [round(float(each.split()[1])) for each in means] == [12] * 40
        assert last.startswith("{'spot_by_buyer': 40}")
        assert sorted((seller.home / ".econode" / "native").glob("**/pandas"))


def share_a_model(ann, bob):
    serve, token, chat = list_shown(ROOT / "docs" / "models.md")
    with namespaces.inside(bob.machine):
        model = bob.stack.enter_context(serving())
    bob.run_until(serve.replace("http://127.0.0.1:8080/v1", model.url), "Ctrl-C")
    ann.type("uv pip install openai")
    ann.environment |= re.findall("(OPENAI_[A-Z_]+)=(.*)", ann.type(token))
    answer, cost = ann.type(chat).splitlines()
    assert model.last["messages"][0]["content"] == "Why is the sky blue?"
    assert answer
    assert 0 < float(cost.removesuffix(" credits")) < 1


def give_agents_a_memory(ann, bob):
    new, allow, remember, join, answer, search, *_ = list_shown(ROOT / "docs" / "agents-memory.md")
    bob.type("uv pip install langgraph")
    keeper = find_peer(ann.type(new))
    ann.type(allow.replace("12D3KooW…", find_peer(ann.type("econode peers"))))
    ann.type(remember)
    bob.type(join.replace("KEEPER", keeper))
    assert bob.type(answer) == f"The pump in hall 2 fails above 40 °C {keeper} True\n"
    for owner in (bob, ann):
        found = owner.type(search)
        assert "Order a fan" in found
        assert "The pump" in found


@pytest.mark.full
@pytest.mark.timeout(1_200)
@needs_public_python
def test_two_commands_each_then_the_three_tutorials():
    namespaces.require()
    _, up, *_ = list_shown(ROOT / "docs" / "quickstart.md")
    (install,) = re.findall(
        r"`(uv pip install .*?)`", (ROOT / "docs/reference/installing.md").read_text()
    )
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        folder.chmod(0o755)
        shutil.copy(Path(sys.executable).with_name("uv"), folder)
        (folder / "uv.toml").write_text(f'no-index = true\nfind-links = ["{folder}/index"]\n')
        wheel, machines = fill_index(folder / "index"), namespaces.Machines(2, hidden={2})
        stack.callback(machines.end)
        ann, bob = (Owner(folder, x, 61_000 + n, stack) for n, x in enumerate(machines.names))
        for owner in (ann, bob):
            owner.type(install.replace("WHEEL", str(wheel)))
        join = ann.run_until(f"{up} --share", r"econode join econode1-\S+\s")
        bob.run_until(f"{join} --share", "tasks arrive")
        pool_machines(ann, bob)
        share_a_model(ann, bob)
        ann.type(install.replace("WHEEL[native]", f"{wheel}[native,mcp]"))
        give_agents_a_memory(ann, bob)
