"""Nodes on a machine whose /etc/resolv.conf is missing or names no server."""

import subprocess
import sys
from contextlib import closing

import pytest

from devnet.bench.jobs.lab import Lab
from tests.system import namespaces
from tests.system.network import ROOT, make_environment
from tests.system.page_steps import make_address

REDIRECTION = """
import builtins

def redirect(file, *arguments, _open=open, **options):
    if file == "/etc/resolv.conf":
        file = {path!r}
    return _open(file, *arguments, **options)

builtins.open = redirect
"""


@pytest.fixture(params=["empty", "missing"])
def offline(request, tmp_path):
    """Environment variables under which Python reads another resolv.conf, without privileges."""
    path = tmp_path / "resolv.conf"
    if request.param == "empty":
        path.write_text("# no connection\n")
    (tmp_path / "sitecustomize.py").write_text(REDIRECTION.format(path=str(path)))
    return {"PYTHONPATH": f"{tmp_path}:{ROOT}"}


def test_a_restore_loads_libp2p_where_its_resolver_fails(offline):
    program = (
        "import dns.resolver, node.ledger.recovery.genesis\n"
        "print('loaded')\n"
        "dns.resolver.Resolver()\n"
    )
    environment = make_environment() | offline
    command = [sys.executable, "-c", program]
    done = subprocess.run(command, env=environment, capture_output=True, text=True)
    assert done.stdout == "loaded\n", done.stderr
    assert "NoResolverConfiguration" in done.stderr


@pytest.mark.full
@pytest.mark.parametrize("offline", ["missing"], indirect=True)
def test_two_owners_found_and_join_a_network(offline, tmp_path):
    with closing(Lab(tmp_path, ["ann", "bob"], offline)) as lab:
        lab.start("ann", "up", "--no-share", "--listen", make_address())
        lab.wait_trading("ann")
        line = lab.type("ann", "invite")["line"]
        lab.start("bob", "join", line, "--no-share", "--listen", make_address())
        lab.wait_linked("bob")


def test_names_resolve_once_a_name_server_appears(tmp_path):
    namespaces.require(has_routers=False)
    path = tmp_path / "resolv.conf"
    path.touch()
    script = (
        'ip link set lo up && mount --bind "$1" /etc/resolv.conf'
        ' && exec "$0" -m tests.system.late_name_server "$1"'
    )
    command = ["unshare", "--mount", "--net", "sh", "-c", script, sys.executable, path]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
