"""What another user of the machine gets from our processes and our ports."""

import http.client
import os
import shutil
import socket
import struct
import subprocess
import sys
import webbrowser
from contextlib import ExitStack, closing, contextmanager, suppress
from types import SimpleNamespace
from urllib.parse import urlsplit

import pytest

from econode.exec.describe.forms import PortPair
from econode.exec.run.ports import Forwarder
from econode.machine import local_peers
from econode.machine.local_peers import is_own_connection
from node.machine.browser import open_privately
from tests.waiting import wait_until

NOBODY = 65_534
only_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")
SHOW = """
import os, sys, node.cli, node.entry
node.cli.run = lambda arguments: print(ascii([
    open("/proc/self/cmdline").read().rstrip("\\0"), open("/proc/self/comm").read() == name,
    arguments[-1], "SPT_NOENV" in os.environ]), flush=True) or 0
name = open("/proc/self/comm").read()
node.entry.main()
"""


@pytest.fixture(autouse=True)
def _without_sudo(monkeypatch):
    monkeypatch.delenv("SUDO_UID", raising=False)


@pytest.mark.parametrize(
    ("arguments", "shown"),
    [
        (["join", "--home", "/srv/a", "--mine", "econode1-secret"], "econode join --home /srv/a"),
        (["exec", "--env", "A=secret", "--", "tool", "--home", "secret\udcff"], "econode exec"),
    ],
)
def test_a_command_line_keeps_only_the_verb_and_the_home(arguments, shown):
    output = subprocess.check_output([sys.executable, "-c", SHOW, *arguments], text=True)
    assert output.strip() == ascii([f"{sys.executable} {shown}", True, arguments[-1], False])


@contextmanager
def connect(port, uid=None, host="127.0.0.1"):
    """A socket belongs to the user who has made it."""
    own = os.geteuid()
    os.seteuid(own if uid is None else uid)
    try:
        client = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    finally:
        os.seteuid(own)
    with client:
        client.settimeout(30)
        client.connect((host, port))
        yield client


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server


def judge_next(listener):
    with listener.accept()[0] as connection:
        return is_own_connection(connection)


def test_the_own_programs_are_served_also_through_ipv6_and_half_closed(listener):
    port = listener.getsockname()[1]
    with connect(port) as client:
        client.shutdown(socket.SHUT_WR)
        assert judge_next(listener)
    with suppress(OSError), connect(port, host="::ffff:127.0.0.1"):  # there may be no IPv6
        assert judge_next(listener)


@only_root
@pytest.mark.parametrize("ending", ["open", "closed", "reset"])
def test_another_user_is_refused_however_its_connection_ends(listener, ending):
    with connect(listener.getsockname()[1], NOBODY) as client:
        connection = listener.accept()[0]
        client.sendall(b"a request that needs no answer")
        if ending == "reset":
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        if ending != "open":
            client.close()
            with suppress(OSError):  # the kernel then forgets the closed socket's owner
                connection.shutdown(socket.SHUT_WR)
        with connection:
            assert not is_own_connection(connection)


@only_root
def test_the_user_behind_sudo_is_served(listener, monkeypatch):
    monkeypatch.setenv("SUDO_UID", str(NOBODY))
    with connect(listener.getsockname()[1], NOBODY):
        assert judge_next(listener)


def test_without_proc_only_the_users_processes_count(listener, monkeypatch):
    if shutil.which("lsof"):
        monkeypatch.setattr(local_peers, "sys", SimpleNamespace(platform="darwin"))
        with connect(listener.getsockname()[1]):
            assert judge_next(listener)
            monkeypatch.setattr(local_peers, "_list_own_users", lambda: {NOBODY - 1})
        with connect(listener.getsockname()[1]):
            assert not judge_next(listener)


@only_root
def test_a_forwarded_port_opens_no_stream_for_another_user(monkeypatch):
    lines = []
    display = SimpleNamespace(print_status=lines.append, print_status_once=lines.append)

    def serve(self, connection, *_):
        with connection:
            connection.sendall(b"served")
        self._slots.release()

    monkeypatch.setattr(Forwarder, "_serve", serve)
    with ExitStack() as cleanup:
        seller = SimpleNamespace(link=SimpleNamespace(display=display))
        (port,) = Forwarder([PortPair(0, 80)], cleanup).start(seller, bytes(16))
        with connect(port, NOBODY) as theirs, connect(port) as ours:
            assert (theirs.recv(10), ours.recv(10)) == (b"", b"served")
    wait_until(lambda: "serves only your own programs" in lines[-1], "the line", 30)


def test_a_browser_gets_the_token_but_not_as_an_argument(monkeypatch):
    answers = []

    def browse(address):
        assert "secret" not in address
        port = urlsplit(address).port
        if os.geteuid() == 0:
            with connect(port, NOBODY) as theirs:
                assert theirs.recv(10) == b""
        for host in ("example.org", f"127.0.0.1:{port}"):
            with closing(http.client.HTTPConnection("127.0.0.1", port)) as browser:
                browser.request("GET", "/", headers={"Host": host})
                with browser.getresponse() as response:
                    answers.append(response.getheader("Location"))
        return True

    monkeypatch.setattr(webbrowser, "open", browse)
    open_privately("http://127.0.0.1:1/#token=secret")
    assert answers == [None, "http://127.0.0.1:1/#token=secret"]
