"""Observes whether the node itself runs in a container of Docker, Podman or Kubernetes."""

import fcntl
import os
import re
import socket
import struct
from array import array
from enum import StrEnum
from functools import cache
from pathlib import Path
from typing import NamedTuple

ROOT = Path("/")
_ETHTOOL = 0x8946
_GET_DRIVER = 3
_DRIVER_INFO_BYTES = 196
_BRIDGED_DRIVERS = ("veth", "tun")
"""Engines link a container by a veth pair, or by a tap device if they run without root."""
_UNNAMED_VOLUME = re.compile(r"(?m)^\S+ \S+ \S+ \S*/volumes/([0-9a-f]{64})/_data (\S+) ")
"""Matches a line of mountinfo. An engine names a volume by a random number if the user does not."""


class Engine(StrEnum):
    DOCKER = "Docker"
    PODMAN = "Podman"
    KUBERNETES = "Kubernetes"


class Bridged(NamedTuple):
    """A container's host name and IP addresses in a network that only its engine knows."""

    name: str
    hosts: tuple[str, ...]


def find_engine() -> Engine | None:
    if "KUBERNETES_SERVICE_HOST" in os.environ:
        return Engine.KUBERNETES
    if (ROOT / "run/.containerenv").exists():
        return Engine.PODMAN
    return Engine.DOCKER if (ROOT / ".dockerenv").exists() else None


def find_unnamed_volume(folder: Path) -> str:
    """The engine's name for the volume of a folder, if the user gave it none; otherwise empty."""
    try:
        mounts = (ROOT / "proc/self/mountinfo").read_text(errors="replace")
    except OSError:
        return ""
    volumes = _UNNAMED_VOLUME.findall(mounts)
    return next((name for name, place in volumes if folder.resolve().is_relative_to(place)), "")


@cache
def find_bridged() -> Bridged | None:
    """None outside a container, and in one that shares its host's network or is in the LAN.

    An engine enters the addresses that it has given out in /etc/hosts, under the host name.
    """
    if find_engine() is None:
        return None
    name = socket.gethostname()
    try:
        lines = (ROOT / "etc/hosts").read_text(errors="replace").splitlines()
    except OSError:
        return None
    rows = [line.partition("#")[0].split() for line in lines]
    entered = {row[0] for row in rows if name in row[1:]}
    hosts = [
        host
        for device, host in _list_interfaces()
        if host in entered and _read_driver(device) in _BRIDGED_DRIVERS
    ]
    return Bridged(name, tuple(hosts)) if hosts else None


def is_bridged(host: str) -> bool:
    """Whether `host` is this container's name or address, which only its neighbours can use."""
    bridged = find_bridged()
    return bridged is not None and host in (bridged.name, *bridged.hosts)


def _list_interfaces() -> list[tuple[str, str]]:
    import ifaddr

    return [
        (adapter.name, entry.ip if isinstance(entry.ip, str) else entry.ip[0])
        for adapter in ifaddr.get_adapters()
        for entry in adapter.ips
    ]


def _read_driver(device: str) -> str:
    """The name of a network device's driver; empty if it has none, as loopback."""
    info = array("B", struct.pack("I", _GET_DRIVER).ljust(_DRIVER_INFO_BYTES, b"\0"))
    request = struct.pack("16sP16x", os.fsencode(device), info.buffer_info()[0])
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            fcntl.ioctl(probe, _ETHTOOL, request)
    except OSError:
        return ""
    return info[4:].tobytes().partition(b"\0")[0].decode(errors="replace")
