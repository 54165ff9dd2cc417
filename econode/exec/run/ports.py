"""Forwards ports of a running command to this machine's loopback, for this user alone."""

import socket
import threading
from collections.abc import Sequence
from concurrent.futures import Future, wait
from contextlib import ExitStack, suppress

from econode.exec.describe.forms import PortPair
from econode.exec.formats.streams import SEGMENT_BYTES_MAX, STREAMS_MAX, Open
from econode.exec.link import SellerLink
from econode.exec.run.remote_stream import RemoteStream, make_stream_number
from econode.functions.termination import start_thread
from econode.machine.local_peers import is_own_connection
from econode.problem import Problem
from econode.text.wording import flag

_LAST_OUTPUT_SECONDS = 30.0


class Forwarder:
    """Takes the local ports at once, so that a clash is known before anything is paid."""

    _slots = threading.Semaphore(STREAMS_MAX)
    """All of a program's ports share these, as they share the seller's limit."""

    def __init__(self, pairs: Sequence[PortPair], cleanup: ExitStack) -> None:
        self._listeners = {pair: cleanup.enter_context(_listen(pair)) for pair in pairs}
        for listener in self._listeners.values():
            cleanup.callback(_stop_listening, listener)
        self._downloads: set[Future[None]] = set()
        cleanup.push(self._finish_downloads)

    def _finish_downloads(self, error_type: object, *_: object) -> None:
        """Pass on what the command has sent just before its end."""
        if error_type is None:
            wait(list(self._downloads), _LAST_OUTPUT_SECONDS)

    def start(self, seller: SellerLink, run: bytes) -> list[int]:
        """Returns the local ports."""
        ports = [listener.getsockname()[1] for listener in self._listeners.values()]
        for port, (pair, listener) in zip(ports, self._listeners.items(), strict=True):
            seller.link.display.print_status(
                f"http://127.0.0.1:{port} leads to the command's port {pair.remote}"
            )
            start_thread(self._accept, listener, seller, run, pair.remote)
        return ports

    def _accept(self, listener: socket.socket, seller: SellerLink, run: bytes, port: int) -> None:
        with suppress(OSError):  # the listener was closed
            while True:
                connection, _ = listener.accept()
                if not is_own_connection(connection):
                    connection.close()
                    seller.link.display.print_status_once(
                        f"port {listener.getsockname()[1]} serves only your own programs, and has"
                        " refused a connection that was another user's, or closed already"
                    )
                    continue
                if not self._slots.acquire(blocking=False):
                    seller.link.display.print_status_once(
                        f"at most {STREAMS_MAX} connections are forwarded at once; others wait"
                    )
                    self._slots.acquire()
                start_thread(self._serve, connection, seller, Open(run, make_stream_number(), port))

    def _serve(self, connection: socket.socket, seller: SellerLink, request: Open) -> None:
        try:
            with connection, ExitStack() as cleanup:
                stream = RemoteStream(seller, request)
                # The seller counts a connection until it has seen its end.
                cleanup.callback(lambda: wait([stream.close()[1]], _LAST_OUTPUT_SECONDS))
                download: Future[None] = Future()
                self._downloads.add(download)
                download.add_done_callback(self._downloads.discard)
                _relay(connection, stream, download)
        except Problem as problem:
            seller.link.display.print_status_once(problem.detail)
        finally:
            self._slots.release()


def _listen(pair: PortPair) -> socket.socket:
    try:
        return socket.create_server(("127.0.0.1", pair.local))
    except OSError as error:
        cause = str(error.strerror).partition(" (")[0]
        detail = f"port {pair.local} of this machine cannot be used: {cause}"
        other = 10_000 + (pair.local + 1) % 10_000
        raise Problem(
            "port-taken", detail, remedy="try " + flag("--port", f"{other}:{pair.remote}")
        ) from None


def _stop_listening(listener: socket.socket) -> None:
    """Closing alone would leave the port taken, as long as a thread waits in `accept`."""
    with suppress(OSError):
        listener.shutdown(socket.SHUT_RDWR)


def _relay(connection: socket.socket, stream: RemoteStream, download: "Future[None]") -> None:
    """Copy in both directions until both have ended, or one has broken."""
    upload = threading.Thread(target=_upload, args=(connection, stream), daemon=True)
    upload.start()
    try:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for segment in stream.read():
            connection.sendall(segment.data)
        connection.shutdown(socket.SHUT_WR)
    except (OSError, Problem):
        with suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)
        return
    finally:
        download.set_result(None)
    upload.join()


def _upload(connection: socket.socket, stream: RemoteStream) -> None:
    with suppress(Problem):  # the command has closed its end
        with suppress(OSError):
            while data := connection.recv(SEGMENT_BYTES_MAX):
                stream.write(data)
        stream.write(b"", is_last=True)
        stream.flush()
