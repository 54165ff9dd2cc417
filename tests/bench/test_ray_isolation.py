"""`bench actors --ray` keeps Ray from the network. A stand-in module takes Ray's place."""

import json
import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from devnet.bench.actors import calls, others

STAND_IN = """
import json, os, socket
from pathlib import Path
from unittest.mock import MagicMock

def init(*_, **__):
    with socket.create_server(("127.0.0.1", 0)) as server:
        socket.create_connection(server.getsockname()).close()
    routes = Path("/proc/net/route").read_text().splitlines()[1:]
    found = [os.readlink("/proc/self/ns/net"), routes]
    Path(__file__).with_name("started").write_text(json.dumps(found))

remote, get = MagicMock(), len
"""


@pytest.fixture
def started(tmp_path, monkeypatch):
    """The file that the stand-in writes when it is started."""
    (tmp_path / "ray.py").write_text(STAND_IN)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    return tmp_path / "started"


def test_it_runs_in_a_namespace_with_loopback_alone(started):
    if obstacle := calls.find_ray_obstacle():
        pytest.skip(f"no network namespaces: {obstacle}")
    assert "ray_many" in calls._measure_others(Path(sys.executable), 0.01, started.parent)
    namespace, routes = json.loads(started.read_text())
    assert namespace != os.readlink("/proc/self/ns/net")
    assert routes == []


def test_it_is_not_started_beside_another_network(started):
    if len(Path("/proc/net/route").read_text().splitlines()) < 2 or not socket.if_nameindex()[1:]:
        pytest.skip("this machine has loopback alone")
    command = [sys.executable, others.__file__, "ray", "0.01", str(started.parent)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert "only where loopback is the only network" in done.stderr
    assert not started.exists()


@pytest.mark.parametrize("program", ["false", "no-such-program"])
def test_without_a_namespace_it_is_skipped_with_the_reason(started, monkeypatch, program):
    monkeypatch.setattr(calls, "ISOLATED", (program,))
    monkeypatch.setattr(calls, "open_village", lambda *_: sys.exit())
    told = []
    with pytest.raises(SystemExit):
        calls.measure_actors(0.01, 1, 0, Path(sys.executable), None, told.append)
    assert told[0].startswith("Ray is skipped: it would call cloud metadata addresses")
