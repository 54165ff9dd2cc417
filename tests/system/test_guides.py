"""The commands of the quickstart and of the guides to `exec` and own machines run as written."""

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
from tests.containers.conftest import _require_bubblewrap  # noqa: F401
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


@pytest.mark.skipif(not shutil.which("ffmpeg"), reason="there is no ffmpeg")
def test_a_script_a_detached_make_and_ffmpeg_run_as_the_guide_shows(desk, tmp_path):
    enter, train, detach, logs, fetch, convert = list_shown(ROOT / "docs" / "exec.md")
    study = desk.folder / "my-study"
    (study / "videos").mkdir(parents=True)
    (study / "small").mkdir()
    (study / "train.py").write_text("open('scores.csv', 'w').write('0.41')")
    (study / "Makefile").write_text("results:\n\tcp scores.csv results.csv\n")
    desk.type("ffmpeg -f lavfi -i testsrc2=duration=0.2 my-study/videos/cat.mp4")
    use_empty_environment(desk)
    lab = desk.stack.enter_context(closing(Lab(tmp_path, ["buyer", "seller"])))
    lab.pair()
    desk.home = lab.folder / "buyer"

    desk.type(f"{enter} && {train}")
    assert (study / "scores.csv").read_text() == "0.41"

    desk.type(f"{enter} && {detach}")
    desk.stand_ins["62ee"] = re.search(r"^[0-9a-f]{12}$", desk.out, re.MULTILINE)[0]
    desk.type(f"{enter} && {logs}")
    assert "cp scores.csv results.csv" in desk.out
    desk.type(f"{enter} && {fetch}")
    assert (study / "results.csv").read_text() == "0.41"

    desk.type(f"{enter} && {convert}")
    assert (study / "small" / "cat.webm").stat().st_size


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
