"""The network checks of `econode doctor`: ports, addresses, peers."""

import errno
import re
import socket
from collections.abc import Iterator
from contextlib import closing

from node.client import client
from node.home.addresses import (
    advise_publishing,
    describe_reach,
    find_dialable,
    is_websocket,
    parse_websocket,
)
from node.home.folder import Home
from node.machine.local_time import tell_clock
from node.maintenance.doctor import (
    Check,
    DoctorFinding,
    Level,
    check_config,
    check_containers,
    check_databases,
    check_disk,
    check_genesis,
    check_home,
    check_key_copy,
    check_versions,
    is_locked,
    read_config,
)
from node.maintenance.doctor_clock import check_clock
from node.maintenance.doctor_tokens import check_tokens
from node.problem import Problem
from node.schemas.status import Status
from node.text.causes import name_cause

CONNECT_S_MAX = 2.0
_NAT_DESCRIPTIONS = {
    "none": "no router translates it",
    "keeps-ports": "the router keeps ports, so it connects directly to routers of the same kind",
    "changes-ports": "the router changes ports, so other homes may need a relay or IPv6",
}
_TCP = re.compile(r"/(ip4|ip6|dns|dns4|dns6)/([^/]+)/tcp/(\d+)(?:/.*)?")


def check_ports(home: Home) -> Iterator[DoctorFinding]:
    """Check that a running node answers on its ports, or that a stopped node's ports are free."""
    config = read_config(home)
    info = home.load_info()
    if is_locked(home) and info is not None:
        for address in info.listen:
            host, port = parse_tcp(address)
            error = try_connect(_to_local(host), port)
            if error:
                remedy = "check the node's log, and any firewall on loopback"
                yield DoctorFinding("ports", "fail", f"{address} does not answer: {error}", remedy)
            else:
                yield DoctorFinding("ports", "ok", f"{address} answers")
        return
    endpoints = [parse_tcp(address) for address in config.network.listen]
    for host, port in [*endpoints, (config.api.address, config.api.port)]:
        if port == 0:
            continue
        error = _try_bind(host, port)
        if error:
            remedy = "stop the other program, or set another port in config.toml"
            yield DoctorFinding("ports", "fail", f"{host} port {port}: {error}", remedy)
        else:
            yield DoctorFinding("ports", "ok", f"{host} port {port} is free")


def check_reachable(home: Home) -> Iterator[DoctorFinding]:
    """Check that the addresses that others dial lead to where this node listens."""
    config = read_config(home)
    info = home.load_info()
    genesis = home.load_genesis()
    peer_id = home.load_peer_id()
    is_running = is_locked(home)
    listen = info.listen if info is not None and is_running else config.network.listen
    genesis_addresses = [
        member.address for member in genesis.members if member.peer == peer_id and member.address
    ]
    dialled = [*config.network.announce, *genesis_addresses] or [
        find_dialable(item) for item in listen
    ]
    ports = {parse_tcp(item)[1] for item in listen}
    for address in dict.fromkeys(dialled):
        port = parse_tcp(address)[1]
        error = _try_dial(address) if is_running else ""
        is_proxied = is_websocket(address) and any(map(is_websocket, listen))
        if is_websocket(address) and (error or not is_proxied):
            yield DoctorFinding(
                "reachable",
                "warn",
                f"others dial {address}, which opens no WebSocket from here:"
                f" {error or 'this node listens on no /ws address'}",
                "listen on an address that ends in /ws, and have the proxy pass Upgrade requests"
                " on to it (docs/reference/deploy.md)",
            )
        elif not config.network.announce and (advice := advise_publishing(address)):
            message = f"others dial {address}, {describe_reach(address)}"
            yield DoctorFinding("reachable", "warn", message, advice)
        elif error:
            yield DoctorFinding(
                "reachable",
                "warn",
                f"others dial {address}, which does not answer from here: {error}",
                "forward that port to this machine, or announce another: [network] announce",
            )
        elif port not in ports and 0 not in ports and not is_proxied:
            yield DoctorFinding(
                "reachable",
                "warn",
                f"others dial {address}, and this node listens on {', '.join(listen)}",
                "this is fine if a router forwards it; otherwise set [network] listen",
            )
        else:
            verdict = (
                "which answers from here" if is_running else "where this node listens when it runs"
            )
            yield DoctorFinding("reachable", "ok", f"others dial {address}, {verdict}")
    if is_running:
        with closing(client.connect(home)) as node:
            status = node.status()
            peers = node.peers().peers
        relayed = sum(peer.connected and peer.address.endswith("/p2p-circuit") for peer in peers)
        yield from _judge_reachability(status, relayed)
        yield _judge_nat(status)
        if (router := status.router) is not None:
            has_failed = router.state == "failed"
            yield DoctorFinding(
                "router", "warn" if has_failed else "ok", router.detail, router.remedy
            )


def _judge_nat(status: Status) -> DoctorFinding:
    relay = f"`econode relay {status.network_id}`"
    if status.outside is None:
        message = (
            "the kind of router is unknown: `econode up --stun` finds it out. A relay for this"
            f" network would run {relay}"
        )
        return DoctorFinding("nat", "ok", message)
    message = f"outside address {status.outside.host}: {_NAT_DESCRIPTIONS[status.outside.nat]}"
    is_forwarded = status.router is not None and status.router.state == "open"
    is_reachable = status.dialable or status.relays or is_forwarded
    if status.outside.nat == "changes-ports" and not is_reachable:
        return DoctorFinding("nat", "warn", message, f"use a VPN, or run {relay} on a small server")
    return DoctorFinding("nat", "ok", f"{message}. A relay for this network would run {relay}")


def _judge_reachability(status: Status, relayed: int) -> Iterator[DoctorFinding]:
    """Report whether peers can dial this node. `relayed` counts its relayed connections."""
    if status.dialable:
        yield DoctorFinding("reachable", "ok", "peers can dial this node")
    elif status.relays:
        relays = ", ".join(name[-8:] for name in status.relays)
        message = (
            f"peers cannot dial this node, and reach it through {relays}; relayed connections"
            f" now: {relayed}"
        )
        yield DoctorFinding("reachable", "ok", message)
    elif status.dialable is False:
        yield DoctorFinding(
            "reachable",
            "warn" if "member" in status.roles else "ok",
            "peers cannot dial this node, and none relays for it: it has only outgoing"
            " connections, and reaches other such nodes only if the routers allow it",
            "have the router forward a port to this node: `econode up --open-port`, or by hand with"
            " [network] announce; or have peers that can be dialled set [relay] enabled",
        )


def check_peers(home: Home) -> Iterator[DoctorFinding]:
    if not is_locked(home):
        yield DoctorFinding("peers", "warn", "the node is not running", "econode up")
        return
    with closing(client.connect(home)) as node:
        status = node.status()
        peers = node.peers().peers
        members = node.members().members
    others = [member for member in members if member.peer_id != status.peer_id]
    missing = [member.peer_id for member in others if not member.connected]
    reached = len(others) - len(missing)
    message = f"{reached} of {len(others)} other members are connected"
    errors = {peer.peer_id: peer.last_error for peer in peers if not peer.connected}
    reasons = [f"{name[-8:]} {errors.get(name) or 'no link'}" for name in missing[:4]]
    if missing:
        message += f"; not: {'; '.join(reasons)}"
    remedy = "see [network] peers for members that moved, and whether firewalls let them through"
    is_member = len(others) < len(members)
    needed = status.q - 1 if is_member else status.q  # a member counts itself
    if reached < needed:
        yield DoctorFinding("peers", "fail", f"{message}; {needed} are needed", remedy)
    elif missing:
        yield DoctorFinding("peers", "warn", message, remedy)
    else:
        yield DoctorFinding("peers", "ok", message)
    trading = status.trading
    for alarm in status.alarms:
        if trading is not None and not trading.works and alarm.startswith(trading.reason):
            continue  # `check_trading` reports it
        yield DoctorFinding(
            "peers", "fail", alarm, "follow the alarm's advice; econode evidence list shows proofs"
        )
    for warning in status.warnings:
        yield DoctorFinding("status", "warn", warning, "follow the warning's advice")
    if "observing" in status.roles and status.n > 1:
        message = "this member only observes: it has lost the record of some of its votes"
        yield DoctorFinding(
            "peers", "warn", message, "it signs again once the committee has passed those votes"
        )


def check_trading(home: Home) -> Iterator[DoctorFinding]:
    """Check that the running node can get its payments and tasks executed by the committee."""
    if not is_locked(home):
        return
    with closing(client.connect(home)) as node:
        trading = node.status().trading
    if trading is None:
        remedy = "upgrade the node and restart it"
        yield DoctorFinding(
            "trading", "warn", "the running node's release is too old to say", remedy
        )
        return
    if trading.works:
        yield DoctorFinding("trading", "ok", "payments and tasks can be ordered")
    else:
        level: Level = "warn" if trading.code in ("catching-up", "no-credits") else "fail"
        yield DoctorFinding("trading", level, trading.reason, trading.remedy)


def check_market(home: Home) -> Iterator[DoctorFinding]:
    """Warn about each capability whose trading the committee has halted, so that its tasks wait."""
    if not is_locked(home):
        return
    with closing(client.connect(home)) as node:
        halts = node.status().halts
    for halt in halts:
        message = (
            f"the market of {halt.capability} is halted until {tell_clock(halt.until_ms)}: the"
            " sale of this kind of task is paused"
        )
        remedy = "its tasks wait and resume automatically; for the reason: econode market halts"
        yield DoctorFinding("market", "warn", message, remedy)
    if not halts:
        yield DoctorFinding("market", "ok", "no market is halted")


CHECKS: tuple[tuple[str, Check], ...] = (
    ("permissions", check_home),
    ("key", check_key_copy),
    ("config", check_config),
    ("containers", check_containers),
    ("genesis", check_genesis),
    ("versions", check_versions),
    ("disk", check_disk),
    ("databases", check_databases),
    ("tokens", check_tokens),
    ("ports", check_ports),
    ("reachable", check_reachable),
    ("clock", check_clock),
    ("peers", check_peers),
    ("trading", check_trading),
    ("market", check_market),
)


def parse_tcp(address: str) -> tuple[str, int]:
    """Host and port of a multiaddr. Raises Problem."""
    match = _TCP.fullmatch(address)
    if match is None:
        raise Problem("invalid-address", f"{address!r} is not a TCP address")
    return match[2], int(match[3])


def try_connect(host: str, port: int) -> str:
    """Try a TCP connection; returns the error, or "" on success."""
    try:
        with socket.create_connection((host, port), timeout=CONNECT_S_MAX):
            return ""
    except OSError as error:
        return error.strerror or str(error)
    except UnicodeError:
        return "no host has such a name"


def _try_dial(address: str) -> str:
    """Like `try_connect`, for a multiaddr. For a WebSocket address the WebSocket is really opened,
    because a proxy accepts TCP connections even if no node is behind it.
    """
    if not is_websocket(address):
        return try_connect(*parse_tcp(address))
    import trio

    from node.network.links.web_dial import open_websocket  # takes seconds on a slow machine

    async def probe() -> str:
        with trio.move_on_after(CONNECT_S_MAX):
            await (await open_websocket(parse_websocket(address))).close()
            return ""
        return f"no answer in {CONNECT_S_MAX:.0f} s"

    try:
        return trio.run(probe)
    except Exception as error:  # DNS, sockets, TLS and HTTP raise different types
        return name_cause(error)


def _try_bind(host: str, port: int) -> str:
    """Try to bind the port; returns the error, or "" on success."""
    try:
        family, kind, _, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
        with socket.socket(family, kind) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(address)
            return ""
    except OSError as error:
        is_taken = error.errno == errno.EADDRINUSE
        if is_taken:
            return "another program listens there"
        return error.strerror or str(error)
    except UnicodeError:
        return "no host has such a name"


def _to_local(host: str) -> str:
    return {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host)
