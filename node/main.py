"""Runs one node and its local API, until a signal or a request stops them."""

import contextlib
import errno
import logging
import os
import signal
import socket
import time
from functools import partial

import trio

from econode.client.address import make_url
from identity.errors import EconodeError
from identity.keys import PrivateKey, compute_peer_id
from node.agents.lone_seller import add_accepted_native
from node.api import server as api
from node.api.guard import Hosts, TokenLimits
from node.api.node_service import NodeService
from node.api.server import Api
from node.home.config import Config
from node.home.folder import Home, NodeInfo
from node.home.passphrase import ask_passphrase
from node.logger.file import reopen_log
from node.logger.lines import about
from node.machine import accepting, open_files
from node.machine.clock import list_shifts
from node.machine.interrupts import INTERRUPTED, end_at_once, get_hangup
from node.native import promise as native
from node.native.fitness import check_fitness
from node.network.links.transport import ListenError, TransportError
from node.node import RunningNode, open_node
from node.problem import Problem
from node.scripts.prepare import prepare_capabilities
from protocols.genesis import Genesis

logger = logging.getLogger("econode")

STOP_SECONDS_MAX = 4.0


def run_node(home: Home, config: Config) -> int:
    """Run the node of `home` until SIGTERM, SIGINT or a shutdown by the API.

    The caller holds the lock on `home`, the node's data directory. Returns the exit code; raises
    Problem for errors that the owner can correct.
    """
    for shift in list_shifts():
        logger.warning("%s", shift, extra=about("clock_shifted"))
    program_settings = [
        capability.programs
        for capability in config.capability
        if capability.target == native.TARGET
    ]
    if None in program_settings:
        notice = f"{native.PROGRAMS_UNDECIDED}; to choose, {native.PROGRAMS_REMEDY}"
        logger.info("%s", notice, extra=about("programs_undecided"))
    try_sandbox = partial(check_fitness, home.path, any(program_settings))
    config = prepare_capabilities(config, {native.TARGET: (native.NAME, try_sandbox)})
    config = add_accepted_native(config)
    key = home.load_key(ask_passphrase)
    return trio.run(_run, home, config, key, home.load_genesis())


async def _run(home: Home, config: Config, key: PrivateKey, genesis: Genesis) -> int:
    stop = _StopSignals()
    # Bind the API's socket first, so that a node whose API cannot start never votes.
    listener = _listen(home, config)
    monitoring_listener = _listen_for_monitoring(config)
    models_listener = _listen_for_models(config)
    open_files.raise_limit()
    accepting.install(listener)
    if models_listener:
        accepting.install(models_listener)
    try:
        async with trio.open_nursery() as nursery:
            await nursery.start(stop.watch)
            with stop.start:
                async with open_node(home, config, key, genesis) as node:
                    stop.has_started = True
                    await _serve(
                        home, config, node, stop, listener, monitoring_listener, models_listener
                    )
            nursery.cancel_scope.cancel()
    except BaseExceptionGroup as group:
        raise pick_error(group) from None
    finally:
        listener.close()
        if monitoring_listener:
            monitoring_listener.close()
        if models_listener:
            models_listener.close()
    return 0 if stop.has_started else INTERRUPTED


def _listen(home: Home, config: Config) -> socket.socket:
    """Bind the API's socket. With port 0, prefer the port of the last run. Raises Problem."""
    address = config.api.address
    port = config.api.port
    if port == 0:
        with contextlib.suppress(Problem):
            return api.bind(address, home.load_port())
    return api.bind(address, port)


def _listen_for_monitoring(config: Config) -> socket.socket | None:
    """Bind the socket for monitoring tools, if `[api] watch_port` is set. Raises Problem."""
    settings = config.api
    if settings.watch_port:
        return api.bind(settings.watch_address, settings.watch_port, "watch_port")
    return None


def _listen_for_models(config: Config) -> socket.socket | None:
    """Bind the socket for clients of models, if `[api] models_port` is set. Raises Problem."""
    port = config.api.models_port
    if port:
        return api.bind(config.api.models_address, port, "models_port")
    return None


class _StopSignals:
    """Turns signals into a request to stop.

    SIGTERM or Ctrl-C stops the node in order, or cancels its start, which may take long. A second
    Ctrl-C ends the process at once, which damages no data.

    SIGHUP stops a node that started on a terminal, as `Hangup` decides. Any other node takes it for
    log rotation, and reopens its log file.
    """

    def __init__(self) -> None:
        self.asked = trio.Event()
        self.start = trio.CancelScope()
        self.has_started = self.is_by_ctrl_c = False

    async def watch(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        handled = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
        hangup = get_hangup()
        with trio.open_signal_receiver(*handled) as signals:
            task_status.started()
            async for number in signals:
                if number == signal.SIGHUP and not hangup.should_stop():
                    reopen_log()
                    logger.info("SIGHUP: node.log is opened anew", extra=about("log_reopened"))
                    continue
                hangup.discard_output()
                signal.signal(signal.SIGINT, end_at_once)
                self.is_by_ctrl_c = number == signal.SIGINT
                self.asked.set()
                if not self.has_started:
                    self.start.cancel()


async def _serve(
    home: Home,
    config: Config,
    node: RunningNode,
    stop: _StopSignals,
    listener: socket.socket,
    monitoring_listener: socket.socket | None,
    models_listener: socket.socket | None,
) -> None:
    service = NodeService(node, stop.asked)
    hosts = Hosts(config.api.remote, frozenset(config.api.hosts))
    requests_per_s = config.api.requests_per_s
    limits = TokenLimits(config.api.requests_under_way_max, requests_per_s, 2 * requests_per_s)
    server = Api(service, home.load_token(), hosts, limits)
    async with trio.open_nursery() as nursery:
        port = await nursery.start(server.serve, listener)
        if monitoring_listener:
            await nursery.start(server.serve_watchers, monitoring_listener)
        if models_listener:
            await nursery.start(server.serve_models, models_listener)
        models_url = None
        if models_listener:
            models_url = make_url(config.api.models_address, config.api.models_port)
        info = NodeInfo(
            pid=os.getpid(),
            peer_id=compute_peer_id(node.key.public),
            network_id=node.network.hex(),
            api_address=config.api.address,
            api_port=port,
            models_url=models_url,
            listen=tuple(node.transport.listen_addresses()),
            started_ms=time.time_ns() // 1_000_000,
        )
        home.write_info(info)
        home.write_port(port)
        nursery.start_soon(_run_api_dependent_services, node, service, stop.asked)
        logger.info(
            "ready: API on %s:%d, peers on %s",
            config.api.address,
            port,
            info.listen,
            extra=about("ready"),
        )
        try:
            await stop.asked.wait()
            node.is_stop_attended = stop.is_by_ctrl_c
            await node.withdraw()
            await node.driver.resign()
        finally:
            home.remove_info()
            server.stop()


async def _run_api_dependent_services(
    node: RunningNode, service: NodeService, stop: trio.Event
) -> None:
    async with trio.open_nursery() as nursery:
        for run in node.services.api_runs:
            nursery.start_soon(node.ledger.troubles.supervise, run, service)
        await stop.wait()
        nursery.cancel_scope.cancel()


def pick_error(group: BaseException) -> BaseException:
    """The error to report from a group. Errors that the owner can fix come first."""
    leaves: list[BaseException] = []
    todo = [group]
    while todo:
        error = todo.pop()
        if isinstance(error, BaseExceptionGroup):
            todo.extend(error.exceptions)
        else:
            leaves.append(error)
    for error in leaves:
        if isinstance(error, Problem):
            return error
    for error in leaves:
        if isinstance(error, ListenError):
            return _explain_listen_error(error)
        if isinstance(error, EconodeError | TransportError):
            return Problem("node-failed", str(error))
    return leaves[0]


def _explain_listen_error(error: ListenError) -> Problem:
    in_use = f"[Errno {errno.EADDRINUSE}]" in str(error)
    return Problem(
        "port-in-use" if in_use else "cannot-listen",
        str(error),
        where="[network] listen",
        remedy="stop the other program, or put another port into the home's config.toml; then run"
        " `econode up`",
    )
