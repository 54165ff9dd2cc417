"""Machines on a network of their own: Linux network namespaces, some behind a NAT router.

Nothing that runs in them reaches this machine's network. This needs root and `ip`, and for
routers `nft`.
"""

import contextlib
import ctypes
import os
import subprocess
from collections.abc import Collection, Iterator
from pathlib import Path

import pytest

CLONE_NEWNET = 0x40000000
ROUTER_RULES = """
table ip router {
    chain out { type nat hook postrouting priority 100; oifname "wan" masquerade; }
    chain through {
        type filter hook forward priority 0; policy drop;
        iifname "lan" accept
        ct state established,related accept
    }
    chain in {
        type filter hook input priority 0; policy accept;
        iifname "wan" ct state new drop
    }
}
"""
"""As in a router at home: whoever is behind it gets out, and nobody gets in."""
STRICT_RULES = ROUTER_RULES.replace("masquerade", "masquerade fully-random")
"""As in some companies: each connection gets another port outside, which nobody can guess."""
_libc = ctypes.CDLL(None, use_errno=True)


def require(*, has_routers: bool = True) -> None:
    """Skip the test, with the reason, where this machine cannot have such a network."""
    if obstacle := _find_obstacle(has_routers):
        pytest.skip(f"no network namespaces: {obstacle}")


def _find_obstacle(has_routers: bool) -> str:
    if os.geteuid() != 0:
        return "they need root"
    name = f"eco{os.getpid()}-probe"
    try:
        run("ip", "netns", "add", name)
        try:
            if has_routers:
                run("ip", "netns", "exec", name, "nft", "-f", "-", stdin=ROUTER_RULES)
        finally:
            run("ip", "netns", "delete", name)
    except OSError as error:
        return f"no program {error.filename}"
    except subprocess.CalledProcessError as error:
        return f"{' '.join(error.cmd)}: {error.stderr.strip()}"
    return ""


def run(*command: str, stdin: str = "") -> None:
    subprocess.run(command, input=stdin, check=True, capture_output=True, text=True, timeout=20)


@contextlib.contextmanager
def inside(name: str) -> Iterator[None]:
    """Sockets and processes made in the block are on that machine. For this thread only."""
    with open("/proc/thread-self/ns/net") as home, open(f"/run/netns/{name}") as there:
        _enter(there.fileno())
        try:
            yield
        finally:
            _enter(home.fileno())


def _enter(handle: int) -> None:
    if _libc.setns(handle, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "setns")


class Machines:
    """Machines 1, 2, ... and a switch between them. `hidden` ones are each behind a router, with
    STRICT_RULES if they are `strict`, too."""

    def __init__(self, count: int, hidden: set[int], strict: Collection[int] = ()) -> None:
        self._prefix = f"eco{os.getpid()}"
        self._made: list[str] = []
        self._cables: list[tuple[str, str]] = []
        self.names = [f"{self._prefix}-{number}" for number in range(1, count + 1)]
        self.addresses = [
            f"10.0.{number}.2" if number in hidden else f"198.51.100.{number}"
            for number in range(1, count + 1)
        ]
        try:
            self._switch = self._add("switch")
            run("ip", "-n", self._switch, "link", "add", "bridge", "type", "bridge")
            run("ip", "-n", self._switch, "link", "set", "bridge", "up")
            for number in range(1, count + 1):
                machine = self._add(str(number))
                if number in hidden:
                    self._hide(machine, number, STRICT_RULES if number in strict else ROUTER_RULES)
                else:
                    self._plug(machine, "wan", number)
        except BaseException:  # nobody else knows what was made
            self.end()
            raise

    def _add(self, role: str) -> str:
        name = f"{self._prefix}-{role}"
        run("ip", "netns", "add", name)
        self._made.append(name)
        run("ip", "-n", name, "link", "set", "lo", "up")
        return name

    def _plug(self, machine: str, port: str, number: int) -> None:
        self._connect(machine, port, self._switch, f"port{number}")
        run("ip", "-n", self._switch, "link", "set", f"port{number}", "master", "bridge")
        run("ip", "-n", machine, "address", "add", f"198.51.100.{number}/24", "dev", port)

    def _hide(self, machine: str, number: int, rules: str) -> None:
        router = self._add(f"router{number}")
        self._plug(router, "wan", number)
        self._connect(machine, "lan", router, "lan")
        run("ip", "-n", router, "address", "add", f"10.0.{number}.1/24", "dev", "lan")
        run("ip", "-n", machine, "address", "add", f"10.0.{number}.2/24", "dev", "lan")
        run("ip", "-n", machine, "route", "add", "default", "via", f"10.0.{number}.1")
        run("ip", "netns", "exec", router, "nft", "-f", "-", stdin=rules)
        with inside(router):
            Path("/proc/sys/net/ipv4/ip_forward").write_text("1")

    def _connect(self, one: str, port: str, other: str, other_port: str) -> None:
        ends = ("type", "veth", "peer", "name", other_port, "netns", other)
        run("ip", "link", "add", port, "netns", one, *ends)
        self._cables.append((one, port))
        run("ip", "-n", one, "link", "set", port, "up")
        run("ip", "-n", other, "link", "set", other_port, "up")

    def end(self) -> None:
        """Leave nothing. Cables outlive their namespaces for a while if they are not cut first."""
        for machine, port in self._cables:
            run("ip", "-n", machine, "link", "delete", port)
        for name in self._made:
            run("ip", "netns", "delete", name)
