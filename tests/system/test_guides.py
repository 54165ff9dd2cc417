"""The commands of the guides that need a network made by `up` and `join` run as written."""

import json
import os
import re
import shutil
import sys
import venv
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from devnet.bench.jobs.lab import Lab
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.system.network import ROOT, wait_until
from tests.system.page_steps import make_address
from tests.system.pages import Desk, list_shown

pytestmark = pytest.mark.full
ECONODE = Path(sys.executable).with_name("econode")


@pytest.fixture
def desk(tmp_path):
    (tmp_path / "desk").mkdir()
    with ExitStack() as stack:
        yield Desk(tmp_path / "desk", stack)


def use_empty_environment(desk):
    """The tests' own environment would travel with each command."""
    environment = desk.folder.with_name("environment")
    venv.create(environment, symlinks=True)
    variables = f"VIRTUAL_ENV={environment} PATH={environment}/bin:{os.defpath}"
    desk.stand_ins["econode exec"] = f"{variables} {ECONODE} exec --yes"


@pytest.fixture
def paired_desk(desk, tmp_path):
    use_empty_environment(desk)
    lab = desk.stack.enter_context(closing(Lab(tmp_path, ["buyer", "seller"])))
    lab.pair()
    desk.home = lab.folder / "buyer"
    return desk


def test_a_script_and_a_detached_make_run_as_the_guide_shows(paired_desk):
    """The other lines need a container engine, or a second partner."""
    desk = paired_desk
    enter, train, _, _, detach, logs, fetch, _ = list_shown(ROOT / "docs" / "exec.md")
    study = desk.folder / "my-study"
    study.mkdir()
    (study / "train.py").write_text("open('scores.csv', 'w').write('0.41')")
    (study / "Makefile").write_text("results:\n\tcp scores.csv results.csv\n")

    desk.type(f"{enter} && {train}")
    assert (study / "scores.csv").read_text() == "0.41"

    desk.type(f"{enter} && {detach}")
    desk.stand_ins["62ee"] = find_job(desk.out)
    desk.type(f"{enter} && {logs}")
    assert "cp scores.csv results.csv" in desk.out
    desk.type(f"{enter} && {fetch}")
    assert (study / "results.csv").read_text() == "0.41"


def find_job(text):
    return re.search(r"^[0-9a-f]{12}$", text, re.MULTILINE)[0]


@pytest.mark.skipif(not shutil.which("ffmpeg"), reason="there is no ffmpeg")
def test_sweeps_and_a_chain_run_as_the_guide_shows(paired_desk):
    desk = paired_desk
    convert, fit, failed_logs, second_log, *chain = list_shown(ROOT / "docs" / "sweeps.md")
    study = desk.folder / "study"
    for name in ("videos", "small", "results"):
        (study / name).mkdir(parents=True)
    for name, text in {
        "grid.csv": "name,rate\nsmall,0.01\nlarge,0.1\n",
        "prepare.py": "open('results/ready.csv', 'w')",
        "fit.py": "import sys\nopen(sys.argv[-1] if '--out' in sys.argv else "
        "f'results/{sys.argv[1]}-again.csv', 'w').write(sys.argv[2])",
        "report.py": "import os\nprint(len(os.listdir('results')), file=open('report.csv', 'w'))",
    }.items():
        (study / name).write_text(text)

    def type_there(command):
        desk.type(f"cd study && {command}")
        return desk.out

    type_there("ffmpeg -f lavfi -i testsrc2=duration=0.2 videos/cat.mp4")
    type_there(convert)
    assert (study / "small" / "cat.webm").stat().st_size
    type_there(fit)
    assert (study / "results" / "large.csv").read_text() == "0.1"
    type_there(" && ".join(chain))
    assert (study / "report.csv").read_text() == "5\n"

    failing = "econode exec --detach --each grid.csv --columns -- sh -c 'echo is $0; false' {name}"
    desk.stand_ins["3f9a"] = find_job(type_there(failing))
    type_there("econode job wait 3f9a || true")
    assert "is small" in type_there(failed_logs)
    assert re.findall(r"is (small|large)", type_there(second_log)) == ["large"]


def test_own_machines_join_take_the_ledger_and_are_removed_as_the_guide_shows(desk):
    invite, join, list_own, remove, reinstate, leave = list_shown(ROOT / "docs" / "machines.md")

    def start(name, command):
        desk.home = desk.folder / name
        _, log = desk.start(f"{command} --listen {make_address()}")
        wait_until(
            lambda: "next, in another terminal" in log.read_text(), f"the start of {name}", 120
        )
        desk.type("econode id --json")
        return re.search(r"12D3KooW\w{44}", desk.out)[0]

    def lists(peer):
        desk.type(list_own)
        return peer in desk.out

    start("laptop", "econode up")
    desk.type(invite)
    join = join.replace("econode1-...", re.search(r"econode1-\S+", desk.out)[0])
    server = start("server", join)
    lost = start("lost", join)
    desk.home = desk.folder / "laptop"
    wait_until(lambda: lists(server) and lists(lost), "both machines")

    desk.type(remove.replace("PEERID", lost))
    desk.type(reinstate.replace("PEERID", server))  # no change, since it belongs
    desk.type(leave.replace("PEERID", server))

    def is_member():
        desk.type("econode status")
        return re.search(r"^roles .*member", desk.out, re.MULTILINE)

    desk.home = desk.folder / "server"
    wait_until(is_member, "the server's seat")
    desk.type("econode peers --mine --json")
    assert lost not in [machine["peer_id"] for machine in json.loads(desk.out)["machines"]]


def test_the_quickstart_leads_to_a_partner_and_to_four_members(desk):
    _, up, join, train, invite, volunteer, sit, list_members = list_shown(
        ROOT / "docs" / "quickstart.md"
    )

    def start(name, command):
        desk.home = desk.folder / name
        _, log = desk.start(f"{command} --share --listen {make_address()}")
        wait_until(lambda: "next, in another terminal" in log.read_text(), f"{name}'s start", 120)
        return log

    def type_at(name, command):
        desk.home = desk.folder / name
        desk.type(command)
        return desk.out

    def fill_in(command, text):
        return command.replace("econode1-...", re.search(r"econode1-\S+", text)[0])

    log = start("ann", up)
    wait_until(lambda: "econode1-" in log.read_text(), "the invitation")
    start("bob", fill_in(join, log.read_text()))
    project = shutil.copytree(ROOT / "devnet" / "example", desk.folder / "example")
    use_empty_environment(desk)
    assert "the loss fell from 4.09 to 0.30" in type_at("ann", f"cd {project} && {train}")

    for name in ("cy", "dee"):
        start(name, fill_in(volunteer, type_at("ann", invite)))
    for name in ("bob", "cy", "dee"):
        type_at(name, sit)
    peers = [type_at(name, "econode id").partition("@")[0] for name in ("ann", "bob", "cy", "dee")]
    wait_until(lambda: all(x in type_at("ann", list_members) for x in peers), "four members")
