"""Opens a URL with a token in the user's browser, whose arguments every user can read.

The browser gets the address of a port that redirects only this user. A private file would not do:
a browser from Snap or Flatpak, or that of Windows under WSL, cannot read it.
"""

import socket
import threading
import webbrowser
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any

from econode.machine.local_peers import is_own_connection

_BROWSER_SECONDS_MAX = 30.0
_POLL_SECONDS = 0.05


class _Redirector(ThreadingTCPServer):
    daemon_threads = True  # browsers open spare connections, and send nothing on them

    def __init__(self, url: str) -> None:
        super().__init__(("127.0.0.1", 0), _Redirect)
        self.host = f"127.0.0.1:{self.server_address[1]}"
        self.url = url
        self.has_redirected = threading.Event()

    def verify_request(self, request: Any, client_address: Any) -> bool:
        return isinstance(request, socket.socket) and is_own_connection(request)


class _Redirect(BaseHTTPRequestHandler):
    server: _Redirector

    def do_GET(self) -> None:
        if self.headers["Host"] != self.server.host:  # a web page may point its own name here
            self.send_error(403)
            return
        self.send_response(303)
        self.send_header("Location", self.server.url)
        self.send_header("Content-Length", "0")
        self.end_headers()
        self.server.has_redirected.set()

    def log_message(self, format: str, *args: Any) -> None:
        pass


def open_privately(url: str) -> None:
    """Returns once the browser has the URL, or has not come for it."""
    with _Redirector(url) as server:
        # A browser in the terminal keeps `open` from returning.
        threading.Thread(target=server.serve_forever, args=(_POLL_SECONDS,), daemon=True).start()
        if webbrowser.open(f"http://{server.host}/"):
            server.has_redirected.wait(_BROWSER_SECONDS_MAX)
        server.shutdown()
