"""The client in notebooks, in forked and pooled processes, and behind TLS."""

import asyncio
import copy
import inspect
import json
import os
import pickle
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from scripted import PEER_ID, Scripted

import econode
from econode import errors
from econode.exec.summary import Summary
from tests.agents.work.test_https_capability import write_certificate

STATUS = {"/v1/status": [(200, {"position": 3})]}
KINDS = [
    kind
    for _, kind in inspect.getmembers(errors, inspect.isclass)
    if kind.__module__ == errors.__name__ and issubclass(kind, errors.Error)
]


@pytest.mark.parametrize("kind", KINDS)
def test_every_error_can_be_pickled_and_copied(kind):
    summary = Summary(error=dict.fromkeys(("type", "detail", "where", "remedy"), "text"))
    error = kind(*(summary if x == "summary" else x for x in inspect.signature(kind).parameters))
    for twin in (pickle.loads(pickle.dumps(error)), copy.copy(error)):
        assert (type(twin), str(twin), twin.args) == (kind, str(error), error.args)
        assert vars(twin) == vars(error)


def test_a_node_works_without_a_block(tmp_path):
    async def ask(connection):
        node = await connection
        found = await node.ask("GET", "/v1/status")
        await node._caller.close()
        return found

    with Scripted(STATUS) as server:
        node = econode.connect(url=server.url, token="secret")
        assert node.ask("GET", "/v1/status") == asyncio.run(ask(node)) == {"position": 3}
        twin = pickle.loads(pickle.dumps(node))  # as an argument of a pool's worker
        assert twin.ask("GET", "/v1/status") == {"position": 3}
        node.close()
        twin.close()
    with pytest.raises(econode.NotRunning, match="no node runs in this home"):
        econode.connect(tmp_path).get_cell("a")


class Ports(BaseHTTPRequestHandler):
    """Answers with the port that the request came from."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        body = json.dumps({"peer_id": PEER_ID, "port": self.client_address[1]}).encode()
        self.send_response(200)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@pytest.fixture
def server():
    with ThreadingHTTPServer(("127.0.0.1", 0), Ports) as made:
        made.start = threading.Thread(target=made.serve_forever, args=(0.02,), daemon=True).start
        yield made
        made.shutdown()


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_process_has_connections_of_its_own(server):
    server.start()
    with econode.connect(url=f"http://127.0.0.1:{server.server_port}", token="secret") as node:
        port = node.ask("GET", "/")["port"]
        if (child := os.fork()) == 0:
            try:
                os._exit(7 if node.ask("GET", "/")["port"] != port else 1)
            finally:
                os._exit(2)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
        assert node.ask("GET", "/")["port"] == port


@pytest.mark.parametrize("scheme", ["https", "HTTPS", "Https"])
def test_tls_is_checked_and_a_private_authority_can_be_named(server, tmp_path, monkeypatch, scheme):
    def ask(**options):
        url = f"{scheme}://localhost:{server.server_port}"
        with econode.connect(url=url, token="secret", **options) as node:
            return node.ask("GET", "/")["peer_id"]

    write_certificate(pem := tmp_path / "private.pem")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(pem)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    server.start()
    monkeypatch.delenv("SSL_CERT_FILE", raising=False)
    with pytest.raises(econode.NotRunning, match="or SSL_CERT_FILE"):
        ask()
    assert ask(ca_file=pem) == PEER_ID
    monkeypatch.setenv("SSL_CERT_FILE", str(pem))
    assert ask() == PEER_ID
    with pytest.raises(econode.Error, match=r"absent\.pem cannot be read"):
        ask(ca_file=tmp_path / "absent.pem")
