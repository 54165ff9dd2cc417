"""Two nodes buy, share a model and keep notes without what only Linux has.

On a Mac this runs as it is. On Linux /proc is hidden, and so are the options that macOS lacks.
"""

import os
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import httpx
import pytest

from devnet.bench.jobs.lab import Lab
from devnet.manifest import choose_ports
from devnet.scripted_model import serving
from node.home.folder import Home
from tests.system import namespaces
from tests.waiting import wait_until

ROOT = Path(__file__).resolve().parents[2]
LIKE_A_MAC = """
import errno, os, socket, sys, sysconfig, time
import asyncio, ifaddr, psutil, trio, urllib.request, uuid, zeroconf  # these need the true platform

sysconfig.get_config_vars()
sys.platform = "darwin"
for module, names in (
    (os, ("sched_getaffinity", "sched_setaffinity", "sched_setscheduler", "posix_fadvise")),
    (socket, ("TCP_USER_TIMEOUT", "TCP_KEEPIDLE")),
    (time, ("CLOCK_BOOTTIME",)),
):
    for name in names:
        delattr(module, name)

def setsockopt(self, level, option, *value, real=socket.socket.setsockopt):
    if (level, option) == (socket.IPPROTO_IP, 49):  # IP_MULTICAST_ALL
        raise OSError(errno.ENOPROTOOPT, "Protocol not available")
    real(self, level, option, *value)

socket.socket.setsockopt = setsockopt
"""


def use_two_nodes(folder):
    with closing(Lab(folder, ["ann", "bob"], {"PYTHONUTF8": "1"})) as lab, serving() as model:
        words = ["up"]
        for name, port in zip(lab.names, choose_ports(2), strict=True):
            lab.start(name, *words, "--listen", f"/ip4/127.0.0.1/tcp/{port}")
            lab.wait(name, lambda _: bool(lab._find_lines()), "start")
            words = ["join", lab._find_lines()[0]]
        assert lab.type("ann", "status")["rss_bytes"] > 0
        lab.type("ann", "stake", "bond", "10000")
        (name,) = lab.type("ann", "serve", "--openai", model.url, "--permanent")["models"]
        secret = lab.type("bob", "token", "new", "me", "--may", "trade")["secret"]
        lab.wait("bob", lambda x: name in x.ask("GET", "/v1/status")["models"]["usable"], "see it")
        url = f"{Home(folder / 'bob').load_info().api_url}/openai/v1/chat/completions"
        body = {"model": name, "messages": [{"role": "user", "content": "Why?"}]}
        headers = {"authorization": f"Bearer {secret}"}
        reply = httpx.post(url, json=body, headers=headers, timeout=60, trust_env=False)
        assert reply.json()["choices"][0]["message"]["content"]
        with lab.connect("ann") as ann, lab.connect("bob") as bob:
            address = ann.memory("lab").create()["address"]
            ann.memory("lab").allow(bob.ask("GET", "/v1/status")["peer_id"])
            bob.memory("lab").join(address)
            ann.memory("lab").remember("The pump fails")
            wait_until(lambda: bob.memory("lab").recall("pump"), "the note", 60)
        assert not [x for x in lab.nodes.values() if "Traceback" in x.log_path.read_text()]


def share_the_multicast_port():
    from ipaddress import IPv4Interface

    import trio

    from node.network.nearby.group import MulticastGroup

    async def talk():
        with (
            MulticastGroup([IPv4Interface("127.0.0.1/8")]) as one,
            MulticastGroup([IPv4Interface("127.0.0.1/8")]),
        ):
            await one.say(b"hello")

    trio.run(talk)


@pytest.mark.full
def test_nodes_work_without_what_only_linux_has(tmp_path):
    if sys.platform != "linux":
        return use_two_nodes(tmp_path)
    namespaces.require(has_routers=False)
    (tmp_path / "sitecustomize.py").write_text(LIKE_A_MAC)
    script = 'mount -t tmpfs none /proc && ip link set lo up && exec "$@"'
    command = ["unshare", "--mount", "--net", "sh", "-c", script, "-", sys.executable, __file__]
    environment = os.environ | {"PYTHONPATH": f"{ROOT}:{tmp_path}"}
    done = subprocess.run([*command, tmp_path], env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return None


if __name__ == "__main__":
    assert (sys.platform, os.listdir("/proc")) == ("darwin", [])
    share_the_multicast_port()
    use_two_nodes(Path(sys.argv[1]))
