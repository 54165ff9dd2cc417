"""The README's own lines, pasted into terminals by ordinary users on a Debian without bubblewrap.

Installing reaches a package index and conda-forge. The devnet stays on loopback, and `up` and
`join` run on machines that the test makes.
"""

import os
import re
import shutil
import subprocess
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.system import namespaces
from tests.system.network import ROOT, wait_until
from tests.system.pages import BLOCK, list_shown
from tests.system.shell import PROMPT, Shell
from tests.system.test_from_the_wheel import PYTHON, needs_public_python
from tests.system.test_install_lines import read_index

README = ROOT / "README.md"
pytestmark = needs_public_python
VARYING = re.compile(r"[0-9a-f]{12}|(~\S+ )?…\w{8}|\d[\d,.]*( cores?)?")
"""Ids, names and numbers, which differ from run to run."""


class Person:
    """An ordinary user with a clone of the working tree in their home."""

    def __init__(self, folder, user, stack):
        self.user, self.stack = user, stack
        self.home = folder / str(user)
        self.clone = self.home / "econode"
        listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        for name in subprocess.check_output(listing, cwd=ROOT, text=True).split("\0")[:-1]:
            if (ROOT / name).exists():
                (self.clone / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / name, self.clone / name)
        (self.home / "tmp").mkdir()
        subprocess.run(["chown", "-R", f"{user}:{user}", self.home], check=True)
        self.environment = read_index() | {
            "HOME": str(self.home),
            "TMPDIR": str(self.home / "tmp"),
            "PATH": f"/usr/bin:/bin:{os.path.dirname(PYTHON)}",
            "LANG": "C.UTF-8",
            "ECONODE_SHARING_PRIORITY": "normal",  # else other tests count as the owner's load
        }

    def open_terminal(self, machine=None, **variables):
        shell = Shell(self.user, self.clone, self.environment | variables, machine)
        return self.stack.enter_context(closing(shell))


@pytest.fixture
def stack():
    if os.geteuid() != 0:
        pytest.skip("only root can make an ordinary user, and hide bubblewrap from it")
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def folder(stack):
    folder = Path(stack.enter_context(TemporaryDirectory()))
    folder.chmod(0o755)
    return folder


def check_shown(index, printed):
    """The README's block of output number `index` is real, up to ids and numbers."""
    shown = [text for language, text in BLOCK.findall(README.read_text()) if language == "text"]
    lines = VARYING.sub("N", printed).splitlines()
    assert [x for x in VARYING.sub("N", shown[index]).splitlines() if x not in lines] == [], printed


def run_the_example(shell, lines):
    *preparing, command = lines
    for line in preparing:
        shell.paste(line)
    shell.send(f"{command}\n")
    shell.expect(r"Send it\? \[y/N\]")
    shell.send("y\n")
    printed = shell.finish()
    assert "wrote results/loss.csv, results/loss.svg" in printed
    return printed


@pytest.mark.timeout(1_200)
def test_one_person_runs_the_devnet_and_then_a_folder_of_their_own(folder, stack):
    devnet, *_ = shown = list_shown(README)
    example = shown[-3:]
    ann = Person(folder, 61_010, stack)
    first = ann.open_terminal()
    first.send(f"{devnet}\n")
    printed = first.expect("all is well(?s:.*)runs until Ctrl-C")
    check_shown(0, printed)
    assert "conda-forge's is downloaded" in printed
    plot = Path(re.search(r" see (/\S+)", printed)[1], "results/loss.svg")

    second = ann.open_terminal()
    second.paste(re.search(r"(?m)^export .*", printed)[0])
    assert "left out of the environment" not in run_the_example(second, example)
    first.send("\x03")
    first.expect(PROMPT)
    assert plot.read_text().startswith("<svg")
    wait_until(lambda: not list((ann.home / "tmp").glob("econode-devnet-*")), "the clean-up")


@pytest.mark.full
@pytest.mark.timeout(2_400)
def test_two_people_paste_all_further_lines(folder, stack):
    namespaces.require()
    _, test, install, up, join, *further = list_shown(README)
    activate, pip, seller, buyer, *example = further
    ann, bob = (Person(folder, user, stack) for user in (61_011, 61_012))
    anns_online = ann.open_terminal(PYTEST_ADDOPTS="tests/test_installer.py")
    assert " passed" in anns_online.paste(test)
    anns_online.paste(install)
    bob.open_terminal().paste(install)

    anns_online.paste("mkdir ~/alone && cp devnet/example/train.py ~/alone && cd ~/alone")
    run_the_example(anns_online, [f'econode devnet --run "{example[-1]}"'])
    anns_online.paste(f"cd {ann.clone}")
    for line in (*example[:-1], activate, pip):
        anns_online.paste(line)
    bobs_online = bob.open_terminal()
    for line in (activate, pip):
        bobs_online.paste(line)

    machines = namespaces.Machines(2, hidden=set())
    stack.callback(machines.end)

    def open_offline(person, machine):
        shell = person.open_terminal(machine)
        shell.paste(example[0])
        return shell

    anns_node, anns = (open_offline(ann, machines.names[0]) for _ in range(2))
    bobs_node, bobs = (open_offline(bob, machines.names[1]) for _ in range(2))
    anns_node.send(f"{up}\n")
    anns_node.expect(r"Share this machine\?")
    anns_node.send("y\n")
    line = re.search(r"econode1-\S+", anns_node.expect(r"econode1-\S+\s"))[0]
    bobs_node.send(f"{join.replace('econode1-...', line)}\n")
    for question, answer in ((r"Share this machine\?", "y\n"), (r"keep the ledger\?", "n\n")):
        bobs_node.expect(question)
        bobs_node.send(answer)
    bobs_node.expect("next, in another terminal")
    check_shown(2, run_the_example(anns, example))

    for person, shell, source in ((bob, bobs, seller), (ann, anns, buyer)):
        (person.home / "shown.py").write_text(source)
        shell.paste(activate.rpartition("&& ")[2])
    bobs.send("python ~/shown.py\n")
    wait_until(lambda: "shout" in anns.paste("econode peers"), "the offer")
    check_shown(1, anns.paste("python ~/shown.py"))
