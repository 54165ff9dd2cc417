"""The commands of the guides to `exec` and to one's own machines run as written."""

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


@pytest.mark.skipif(not shutil.which("ffmpeg"), reason="there is no ffmpeg")
def test_a_script_a_detached_make_and_ffmpeg_run_as_the_guide_shows(desk, tmp_path):
    enter, train, detach, logs, fetch, convert = list_shown(ROOT / "docs" / "exec.md")
    study = desk.folder / "my-study"
    (study / "videos").mkdir(parents=True)
    (study / "small").mkdir()
    (study / "train.py").write_text("open('scores.csv', 'w').write('0.41')")
    (study / "Makefile").write_text("results:\n\tcp scores.csv results.csv\n")
    desk.type("ffmpeg -f lavfi -i testsrc2=duration=0.2 my-study/videos/cat.mp4")
    # The tests' own environment would travel with each command.
    environment = tmp_path / "environment"
    venv.create(environment, symlinks=True)
    variables = f"VIRTUAL_ENV={environment} PATH={environment}/bin:{os.defpath}"
    desk.stand_ins["econode exec"] = f"{variables} {ECONODE} exec --yes"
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
