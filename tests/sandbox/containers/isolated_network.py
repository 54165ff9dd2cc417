"""Tests of the network grant, which `test_network.py` runs in a network namespace of their own.

A second namespace plays the internet and the LAN. Neither has a route out, and one of this module's
servers listens at each address that is tried.
"""

import socket
import subprocess
import sys
from contextlib import contextmanager

import pytest

from tests.sandbox.containers.running import python, run

PUBLIC = ["11.0.0.2", "[2a00:2::2]"]
OWN = ["127.0.0.1", "localhost", "2130706433", "[::1]", "[::ffff:127.0.0.1]", "12.0.0.1"]
NEAR = ["12.0.0.2", "10.0.0.2", "100.64.0.2", "169.254.7.2", "[2a00:1::2]", "[2a00:1:0:9::2]"]
SERVER = """
import http.server as http, socket
class Handler(http.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.wfile.write(b"HTTP/1.0 200 OK\\r\\n\\r\\n" + self.path.encode() + body)
http.HTTPServer.address_family, socket.getfqdn = socket.AF_INET6, str
server = http.HTTPServer(("::", 8000), Handler)
print(flush=True)
server.serve_forever()
"""
CLIENT = """
    import urllib.request
    body = bytes(SIZE)
    with socket.create_connection(("127.0.0.1", 3128)) as proxy:
        proxy.sendall(b"CONNECT HOST:8000 HTTP/1.1\\r\\n\\r\\n")
        print(status := int(proxy.recv(999).split()[1]))
        if status == 200:
            proxy.sendall(b"POST /a HTTP/1.0\\r\\nContent-Length: SIZE\\r\\n\\r\\n" + body)
            assert proxy.makefile("rb").read().endswith(b"/a" + body)
    try:
        assert urllib.request.urlopen("http://HOST:8000/a?b", body).read() == b"/a?b" + body
        print(200)
    except urllib.error.HTTPError as error:
        print(error.code)
"""


@contextmanager
def serve(*prefix):
    with subprocess.Popen([*prefix, sys.executable, "-c", SERVER], stdout=subprocess.PIPE) as found:
        try:
            assert found.stdout.readline()
            yield found.pid
        finally:
            found.kill()


def configure(pid, number, more):
    lines = ["link set lo up", "link set wire up", f"address add 12.0.0.{number}/24 dev wire"]
    lines += [f"address add 2a00:1::{number}/64 dev wire nodad", *more]
    command = ["nsenter", f"--net=/proc/{pid}/ns/net", "ip", "-batch", "-"]
    subprocess.run(command, input="\n".join(lines), text=True, check=True)


@pytest.fixture(scope="module", autouse=True)
def _world():
    assert not subprocess.check_output(["ip", "-o", "address"]), "expected an empty namespace"
    with serve() as own, serve("unshare", "--net") as far:
        subprocess.run(f"ip link add wire type veth peer name wire netns {far}".split(), check=True)
        configure(far, 2, [f"address add {host.strip('[]')} dev lo" for host in PUBLIC + NEAR])
        configure(own, 1, ["route add default via 12.0.0.2", "route add ::/0 via 2a00:1::2"])
        yield


@pytest.mark.parametrize("host", PUBLIC + OWN + NEAR)
async def test_only_public_servers_are_reached(tmp_path, host):
    socket.create_connection((host.strip("[]"), 8000)).close()  # the node itself reaches all
    status, size = ("200", "1000000") if host in PUBLIC else ("403", "0")
    command = python(CLIENT.replace("HOST", host).replace("SIZE", size))
    found = await run(tmp_path, command, has_network=True, variables={"no_proxy": ""})
    assert found.split() == [status, status]


@pytest.mark.parametrize("has_network", [False, True])
async def test_there_is_no_way_beside_the_proxy(tmp_path, has_network):
    command = python(f"socket.create_connection(('{PUBLIC[0]}', 8000))")
    assert "unreachable" in await run(tmp_path, command, 1, has_network=has_network)


@pytest.mark.parametrize(
    ("host", "own", "status"),
    [
        (PUBLIC[0], "11.0.0.2", "403"),
        ("184549378", "11.0.0.2", "403"),
        (PUBLIC[0], "11.0.0.3", "200"),
        (PUBLIC[1], "2a00:2:0:7::1", "403"),
        (PUBLIC[1], "2a00:2:1::1", "200"),
    ],
)
async def test_the_sellers_outside_address_is_refused(tmp_path, host, own, status):
    command = python(CLIENT.replace("HOST", host).replace("SIZE", "0"))
    found = await run(tmp_path, command, has_network=True, list_own_hosts=lambda: [own])
    assert found.split() == [status, status]
