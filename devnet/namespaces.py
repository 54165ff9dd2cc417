"""A simulated internet of Linux network namespaces, with machines behind NAT routers.

It has no route out, so nothing in it reaches this machine's network. It needs root, `ip` and `nft`.
"""

import contextlib
import ctypes
import os
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from pathlib import Path

from devnet.slow_line import open_tap
from node.machine.installation import make_command
from node.problem import Problem

OWN_NAMESPACE = "/proc/thread-self/ns/net"
_CLONE_NEWNET = 0x40000000
_COMMAND_S_MAX = 20.0
_ROUTER_RULES = """
table ip router {
    chain forwarded { type nat hook prerouting priority -100; }
    chain out { type nat hook postrouting priority 100; oifname "wan" masquerade; }
    chain through {
        type filter hook forward priority 0; policy drop;
        iifname "lan" accept
        ct state established,related accept
        ct status dnat accept
    }
    chain in {
        type filter hook input priority 0; policy accept;
        iifname "wan" ct state new drop
    }
}
"""
"""The rules of a home router: all traffic may go out, and only forwarded ports lead in."""
_FIREWALL_RULES = """
table ip6 router {
    chain through {
        type filter hook forward priority 0; policy drop;
        iifname "lan" accept
        ct state established,related accept
    }
}
"""


class InternetAccess(StrEnum):
    """How a machine is connected to the internet."""

    OPEN = "open"
    KEEPS_PORTS = "port-preserving"
    RANDOM_PORTS = "random ports"
    DOUBLE_NAT = "double NAT"
    """Two routers in a row, which both keep ports."""
    IPV6 = "IPv6 behind a firewall"
    """Its IPv4 has random ports, as behind a carrier's NAT."""


class Internet:
    """The machines `names`, each with a router of its own, and a switch between the routers.

    `lines` has the Mbit/s and the round trip in milliseconds of the routers with a slow line.
    `access` names the machines that have something else than one router that keeps ports.
    """

    def __init__(
        self,
        names: Sequence[str],
        lines: Mapping[str, tuple[float, float]] | None = None,
        access: Mapping[str, InternetAccess] | None = None,
    ) -> None:
        self._lines = lines or {}
        self._access = dict.fromkeys(names, InternetAccess.KEEPS_PORTS) | dict(access or {})
        self._prefix = f"econode{os.getpid()}"
        self._undo = contextlib.ExitStack()
        self._numbers = {name: number for number, name in enumerate(names, 1)}
        self._addresses_given = 0
        self.addresses: dict[str, str] = {}
        """The public address of each machine's router."""

    def build(self) -> None:
        """Create the namespaces, routers and links. Call `close` afterwards, even if this fails.

        Raises Problem if this machine cannot have such a network.
        """
        if sys.platform != "linux" or os.geteuid() != 0:
            raise _explain(f"expected root on Linux, got user {os.geteuid()} on {sys.platform}")
        switch = self._add("switch")
        _run("ip", "-n", switch, "link", "add", "bridge", "up", "type", "bridge")
        for name, number in self._numbers.items():
            edge = self._add(self._name_edge(name))
            if name in self._lines:
                self._connect_slowly(name)
            else:
                self._connect(edge, "wan", switch, f"port{number}")
            _run("ip", "-n", switch, "link", "set", f"port{number}", "master", "bridge")
            self.renumber(name)
            self._build_home(name, number)

    def _name_edge(self, name: str) -> str:
        """The role of the namespace that has the machine's public address."""
        return name if self._access[name] is InternetAccess.OPEN else f"{name}-router"

    def _build_home(self, name: str, number: int) -> None:
        access = self._access[name]
        if access is InternetAccess.OPEN:
            return
        router = self._name_edge(name)
        rules = _ROUTER_RULES
        if access in (InternetAccess.RANDOM_PORTS, InternetAccess.IPV6):
            rules = rules.replace("masquerade", "masquerade fully-random")
        if access is InternetAccess.DOUBLE_NAT:
            self._add_behind(router, rules, f"{name}-inner", "wan", f"100.64.{number}")
            router = f"{name}-inner"
        self._add_behind(router, rules, name, "lan", f"10.0.{number}")
        if access is InternetAccess.IPV6:
            self._add_ipv6(name, number)

    def _add_behind(self, router: str, rules: str, role: str, port: str, subnet: str) -> None:
        self._connect(self._add(role), port, f"{self._prefix}-{router}", "lan")
        self._ip(router, f"address add {subnet}.1/24 dev lan")
        self._ip(role, f"address add {subnet}.2/24 dev {port}")
        self._ip(role, f"route add default via {subnet}.1")
        self._add_rules(router, rules)
        with self.enter(router):
            Path("/proc/sys/net/ipv4/ip_forward").write_text("1")

    def _add_ipv6(self, name: str, number: int) -> None:
        router = self._name_edge(name)
        self._ip(router, f"address add 2001:db8::{number}/64 dev wan nodad")
        self._ip(router, f"address add 2001:db8:{number}::1/64 dev lan nodad")
        self._ip(name, f"address add 2001:db8:{number}::2/64 dev lan nodad")
        self._ip(name, f"route add default via 2001:db8:{number}::1")
        for other in set(self._numbers.values()) - {number}:
            self._ip(router, f"route add 2001:db8:{other}::/64 via 2001:db8::{other}")
        self._add_rules(router, _FIREWALL_RULES)
        with self.enter(router):
            Path("/proc/sys/net/ipv6/conf/all/forwarding").write_text("1")

    def _ip(self, role: str, command: str) -> None:
        _run("ip", "-n", f"{self._prefix}-{role}", *command.split())

    def forward(self, name: str, port: int) -> None:
        """Forward a TCP port of a machine's router to the machine."""
        rule = f'iifname "wan" tcp dport {port} dnat to 10.0.{self._numbers[name]}.2'
        self._add_rules(f"{name}-router", f"add rule ip router forwarded {rule}\n")

    def set_connected(self, name: str, is_connected: bool) -> None:
        """Drop all of a machine's packets without a sign, or carry them again."""
        bridge = ("master", "bridge") if is_connected else ("nomaster",)
        _run(
            "ip",
            "-n",
            f"{self._prefix}-switch",
            "link",
            "set",
            f"port{self._numbers[name]}",
            *bridge,
        )

    def renumber(self, name: str) -> None:
        """Give a machine's router a new public address instead of its old one."""
        self._addresses_given += 1
        router = f"{self._prefix}-{self._name_edge(name)}"
        address = f"198.51.100.{self._addresses_given}"
        # Change the MAC address, too: other routers have cached it for the old IP address, which
        # would otherwise keep working.
        hardware = f"02:00:00:00:00:{self._addresses_given:02x}"
        _run("ip", "-n", router, "link", "set", "wan", "address", hardware)
        _run("ip", "-n", router, "-4", "address", "flush", "dev", "wan")
        _run("ip", "-n", router, "address", "add", f"{address}/24", "dev", "wan")
        self.addresses[name] = address

    @contextlib.contextmanager
    def enter(self, name: str) -> Iterator[None]:
        """Run the block on machine `name`: this thread's new sockets, threads and processes are in
        its namespace."""
        with open(OWN_NAMESPACE) as before, open(f"/run/netns/{self._prefix}-{name}") as there:
            switch_to(there.fileno())
            try:
                yield
            finally:
                switch_to(before.fileno())

    def close(self) -> None:
        """Remove all cables and namespaces."""
        self._undo.close()

    def _add(self, role: str) -> str:
        namespace = f"{self._prefix}-{role}"
        _run("ip", "netns", "add", namespace)
        self._undo.callback(_run, "ip", "netns", "delete", namespace)
        _run("ip", "-n", namespace, "link", "set", "lo", "up")
        return namespace

    def _connect(self, one: str, port: str, other: str, other_port: str) -> None:
        other_end = "peer", "name", other_port, "netns", other
        _run("ip", "link", "add", port, "netns", one, "type", "veth", *other_end)
        # A veth pair that is not deleted first outlives its namespaces for a while.
        self._undo.callback(_run, "ip", "-n", one, "link", "delete", port)
        _run("ip", "-n", one, "link", "set", port, "up")
        _run("ip", "-n", other, "link", "set", other_port, "up")

    def _connect_slowly(self, name: str) -> None:
        taps = []
        for role, port in (
            (self._name_edge(name), "wan"),
            ("switch", f"port{self._numbers[name]}"),
        ):
            with self.enter(role):
                taps.append(open_tap(port))
                self._undo.callback(os.close, taps[-1])
                _run("ip", "link", "set", port, "up", "txqueuelen", "10000")
        command = [*make_command("devnet.slow_line"), *map(str, (*taps, *self._lines[name]))]
        line = subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=taps)
        self._undo.enter_context(line)
        self._undo.callback(line.kill)

    def _add_rules(self, role: str, rules: str) -> None:
        _run("ip", "netns", "exec", f"{self._prefix}-{role}", "nft", "-f", "-", given=rules)


def switch_to(namespace: int) -> None:
    """Move this thread into the network namespace that an open file stands for. Raises OSError."""
    if ctypes.CDLL(None, use_errno=True).setns(namespace, _CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "setns")


def _run(*command: str, given: str = "") -> None:
    try:
        done = subprocess.run(
            command, input=given, capture_output=True, text=True, timeout=_COMMAND_S_MAX
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise _explain(f"`{command[0]}` did not run: {error}") from None
    if done.returncode:
        raise _explain(f"`{' '.join(command)}` failed: {done.stderr.strip()}")


def _explain(cause: str) -> Problem:
    return Problem(
        "bench-jobs",
        f"this machine cannot make network namespaces with NAT routers: {cause}",
        remedy="run it as root on Linux, with the packages iproute2 and nftables; or omit --full",
    )
