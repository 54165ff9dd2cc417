"""`up --service`, `join --service` and `down`, with a stand-in for systemd that runs the unit's
command."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.system.network import make_environment
from tests.system.page_steps import make_address

SYSTEMCTL = """#!{python}
import os, pathlib, shlex, subprocess, sys
with open({log!r}, "a") as log:
    print(*sys.argv[1:], file=log)
if "enable" in sys.argv:
    unit = pathlib.Path(os.environ["XDG_CONFIG_HOME"], "systemd/user", sys.argv[-1])
    (line,) = [x for x in unit.read_text().splitlines() if x.startswith("ExecStart=")]
    command = shlex.split(line.partition("=")[2].replace("%%", "%").replace("$$", "$"))
    quiet = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.DEVNULL)
    subprocess.Popen(command, start_new_session=True, cwd="/", **quiet)
"""


@pytest.fixture
def econode(tmp_path):
    def run(home, *words):
        homes.add(home)
        command = [Path(sys.executable).with_name("econode"), *words, "--home", tmp_path / home]
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=200)

    (programs := tmp_path / "bin").mkdir()
    for name in ("systemctl", "loginctl"):
        script = SYSTEMCTL.format(python=sys.executable, log=str(tmp_path / "calls"))
        (programs / name).write_text(script)
        (programs / name).chmod(0o755)
    environment, homes = make_environment(), set()
    environment |= {"PATH": f"{programs}:{os.environ['PATH']}", "XDG_CONFIG_HOME": str(tmp_path)}
    environment["ECONODE_NETWORK_MULTICAST"] = "false"
    yield run
    for home in homes:
        run(home, "down")


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="there is no systemd-analyze")
def test_two_owners_run_their_nodes_without_a_terminal(econode, tmp_path):
    odd = 'b 100% "$HOME"'
    founded = econode("a", "up", "--service", "--listen", make_address())
    line = re.search(r"econode1-\S+", founded.stdout)[0]
    joined = econode(odd, "join", line, "--service", "--listen", make_address())
    assert (founded.returncode, joined.returncode) == (0, 0), joined.stderr
    assert econode(odd, "status").returncode == 0
    units = list((tmp_path / "systemd" / "user").iterdir())
    verified = subprocess.run(["systemd-analyze", "verify", *units], capture_output=True, text=True)
    assert (len(units), verified.returncode, "econode" in verified.stderr) == (2, 0, False)
    assert "enable-linger" in (tmp_path / "calls").read_text()
    assert "at boot" in econode("a", "down").stderr
    assert econode(odd, "down", "--no-service").stdout == "stopped\n"
    assert [each.exists() for each in units].count(True) == 1
    assert "not running" in econode(odd, "status").stderr


def test_without_systemd_nothing_is_made(econode, tmp_path):
    (tmp_path / "bin" / "systemctl").write_text("#!/bin/sh\necho no bus >&2; exit 1\n")
    assert "omit --service" in econode("a", "up", "--service").stderr
    assert not (tmp_path / "a").exists()
