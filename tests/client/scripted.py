"""A server that answers as a test tells it, and keeps what it was asked."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from node.home.folder import NodeInfo

PEER_ID = "12D3KooWtest"


class Scripted:
    """`answers` holds, by path, what comes next: (status, body), or None to drop the connection.
    The last one is repeated. `asked` holds (method, path with query, headers, body)."""

    def __init__(self, answers):
        job = {"id": "ab", "tasks": 0, "budget": None}
        self.answers = {"/health": [(200, {"peer_id": PEER_ID})], "/v1/jobs": [(200, job)]}
        self.answers |= answers
        self.asked = []
        script = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self):
                if self.headers["upgrade"]:  # like a proxy that passes no WebSocket
                    self.send_error(400)
                    return
                body = self.rfile.read(int(self.headers.get("content-length", 0)))
                headers = {name.lower(): value for name, value in self.headers.items()}
                script.asked.append((self.command, self.path, headers, body))
                waiting = script.answers[self.path.partition("?")[0]]
                answer = waiting.pop(0) if len(waiting) > 1 else waiting[0]
                if answer is None:
                    self.close_connection = True
                    return
                status, content = answer
                data = content if isinstance(content, bytes) else json.dumps(content).encode()
                self.send_response(status)
                self.send_header("content-length", str(len(data)))
                self.end_headers()
                self.wfile.write(data)

            do_POST = do_PUT = do_DELETE = do_GET

            def log_message(self, *_):
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.daemon_threads = True
        self.port = self._server.server_port
        self.url = f"http://127.0.0.1:{self.port}"

    def find(self, path):
        return [each for each in self.asked if each[1].partition("?")[0] == path]

    def __enter__(self):
        threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self._server.shutdown()
        self._server.server_close()


def make_info(port, peer_id=PEER_ID):
    """What such a node would tell the commands."""
    return NodeInfo(
        pid=1,
        peer_id=peer_id,
        network_id="",
        api_address="127.0.0.1",
        api_port=port,
        listen=(),
        started_ms=0,
    )


def write_home(folder, port):
    """A home whose node says that it listens on `port`."""
    info = {"api_address": "127.0.0.1", "api_port": port, "peer_id": PEER_ID}
    (folder / "node.json").write_text(json.dumps(info))
    (folder / "api.token").write_text("secret\n")
    return folder
