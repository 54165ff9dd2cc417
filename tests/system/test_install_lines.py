"""The manual's lines for installing, pasted unchanged by two ordinary users without a compiler.
Only the installations reach a package index; the nodes run on machines that the test makes."""

import os
import re
import shutil
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.system import namespaces
from tests.system.network import ROOT
from tests.system.pages import BLOCK, list_shown
from tests.system.test_from_the_wheel import PYTHON, Owner, needs_public_python

TOOLS = "sh bash git env uname basename dirname sed grep mkdir mktemp rm cp mv ln readlink ps bwrap"


def list_blocks(page):
    return [text for language, text in BLOCK.findall(page.read_text()) if not language]


def read_index():
    """The variables by which pip and uv find this machine's index."""
    asked = [sys.executable, "-m", "pip", "config", "get", "global.index-url"]
    index = os.environ.get("PIP_INDEX_URL") or subprocess.getoutput(
        " ".join(asked) + " 2>/dev/null"
    )
    found = {x: y for x, y in os.environ.items() if x in ("PIP_CERT", "SSL_CERT_FILE")}
    return found | dict.fromkeys(("PIP_INDEX_URL", "UV_DEFAULT_INDEX") if index else (), index)


def paste(owner, line, folder, **more):
    """Run a line outside the owner's machine, where the index is."""
    who = {"user": owner.user, "group": owner.user, "extra_groups": [], "cwd": folder}
    environment = owner.environment | read_index() | {"UV_NO_CONFIG": "1"} | more
    del environment["UV_CONFIG_FILE"]
    done = subprocess.run(["bash", "-c", line], env=environment, capture_output=True, **who)
    assert done.returncode == 0, done.stderr.decode()
    return done.stdout.decode()


SQUARES = """# python
import time
import econode

def square(number):
    time.sleep(1)  # simulated work
    return number**2

with econode.Executor() as pool:
    print(sum(pool.map(square, range(40))))
print(pool.checks)"""


@pytest.mark.full
@pytest.mark.timeout(1_500)
@needs_public_python
def test_two_owners_paste_the_lines_and_run_programs():
    namespaces.require()
    from_clone, from_url, client, uninstall = list_blocks(ROOT / "docs" / "install.md")
    readme = (ROOT / "README.md").read_text()
    assert all(line.strip() in readme for line in (from_clone, client))
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        folder.chmod(0o755)
        for path in (*map(shutil.which, TOOLS.split()), PYTHON):
            (folder / Path(path).name).symlink_to(path)
        shutil.copy(Path(sys.executable).with_name("uv"), folder)
        (folder / "uv.toml").write_text(f'no-index = true\nfind-links = ["{folder}/index"]\n')
        subprocess.run(["git", "clone", "-q", "--no-local", ROOT, folder / "clone"], check=True)
        machines = namespaces.Machines(2, hidden={2})
        stack.callback(machines.end)
        ann, bob = (Owner(folder, x, 61_000 + n, stack) for n, x in enumerate(machines.names))
        for owner in (ann, bob):
            owner.environment["PATH"] = f"{owner.home}/.venv/bin:{folder}"
        paste(ann, from_clone, folder / "clone")
        paste(bob, f"git config --global safe.directory {folder}/clone/.git", bob.home)
        paste(bob, from_url, bob.home, ECONODE_GIT=f"file://{folder}/clone")
        paste(ann, f"rm -r .venv && {PYTHON} -m venv .venv && {client}", ann.home)
        paste(bob, f"uv init --bare && uv add {client.split()[-1]}", bob.home)
        paste(
            bob,
            f"uv pip install --resolution lowest-direct -U -r {folder}/clone/client/pyproject.toml",
            bob.home,
        )
        versions = {
            paste(x, "uv pip freeze | grep ^cloudpickle", x.home).strip() for x in (ann, bob)
        }
        frozen = paste(ann, "uv pip freeze", ann.home).split()  # `exec` takes all of these along
        versions |= {line for line in frozen if "==" in line}
        for version in versions:
            download = [sys.executable, "-m", "pip", "download", "-q", "-d", folder / "index"]
            subprocess.run([*download, version], check=True)
        for owner in (ann, bob):
            owner.environment["PATH"] += f":{owner.home}/.local/bin"
            owner.environment["PYTHONPATH"] = str(owner.home)
            owner.type("mkdir protocols; echo '1/0' >node.py; cp node.py protocols/__init__.py")
        join = ann.run_until("econode up --share", r"econode join econode1-\S+\s")
        bob.run_until(f"{join} --share", "tasks arrive")
        assert "restart it" in paste(ann, from_clone, folder / "clone")
        for owner in (ann, bob):
            assert re.match(r"20540\n\{'own': \d+, 'spot_by_buyer'", owner.type(SQUARES))
            assert "libp2p" not in paste(owner, "uv pip freeze", owner.home)
        (ann.home / "study").mkdir()
        os.chown(ann.home / "study", ann.user, ann.user)
        (ann.home / "study/train.py").write_text("open('scores.csv', 'w').write('0.41')")
        (command,) = (x for x in list_shown(ROOT / "README.md") if x.startswith("econode exec"))
        ann.type(f"cd study && {command.replace(' -- ', ' --yes -- ')}")  # there is no terminal
        assert (ann.home / "study/scores.csv").read_text() == "0.41"
        bob.type(uninstall)
        assert not list((bob.home / ".local").rglob("econode"))
        assert not (bob.home / ".econode" / "node.json").exists()
        assert (bob.home / ".econode" / "node.key").exists()
