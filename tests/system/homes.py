"""Homes behind real routers in network namespaces, with 40 ms between any two, and coturn."""

import contextlib
import re
import shutil
import subprocess

import pytest
import trio

import econode
from devnet.bench.jobs.lab import Lab
from devnet.namespaces import Internet, InternetAccess
from devnet.processes import stop_all
from node.network.router.stun import ask_servers
from node.problem import Problem
from tests.system.namespaces import require
from tests.waiting import wait_until

LINE = 100, 20


def await_value(find):
    found = []
    wait_until(lambda: found.append(find()) or found[-1], "the expected state", 90)
    return found[-1]


def ask_stun(server):
    with contextlib.suppress(Problem):
        return trio.run(ask_servers, [server])


class Homes(Lab):
    def __init__(self, folder, names, internet):
        self.internet = internet
        stun = {"ECONODE_NETWORK_STUN_SERVERS": f"{internet.addresses['server']}:3478"}
        super().__init__(folder, names, stun, internet.enter)

    def run(self, name, *words):
        """Start a command in place of the one that runs in this home, with an empty log."""
        self.switch_off(name)
        (self.folder / f"{name}.log").unlink(missing_ok=True)
        self.start(name, *words)

    def switch_off(self, name):
        if name in self.nodes:
            stop_all([self.nodes.pop(name)])

    def read(self, name, pattern):
        path = self.folder / f"{name}.log"
        return await_value(lambda: re.search(pattern, path.read_text()))[0]

    def found_with(self, name, *options):
        self.run(name, "up", *options)
        return self.read(name, r"econode1-\S+(?=\n)")

    def join(self, name, inviter, line, *options):
        """Join as the messages advise, and return how that went."""
        self.run(name, "join", line, *options)
        said = self.read(name, r"it matches the invitation|reply1-\S+(?=\n)|VPN.*econode relay")
        if said.startswith("VPN"):
            assert await_value(lambda: not self.nodes[name].is_running())
            return "VPN or relay"
        if said.startswith("reply1-"):
            self.accept(inviter, said)
        self.wait_trading(name)
        return "reply" if said.startswith("reply1-") else "joins"

    def accept(self, name, reply):
        try:
            self.type(name, "invite", "accept", reply)
        except Problem as problem:  # a loaded machine takes longer than the command waits
            if "keeps trying" not in problem.detail:
                raise

    def status(self, name):
        def ask():
            with contextlib.suppress(econode.Error), self.visit(name) as node:
                return node.ask("GET", "/v1/status")

        return await_value(ask)

    def see(self, name, other):
        """What `name` says about its partner `other`."""
        if other not in self.peer_ids:
            self.peer_ids[other] = self.status(other)["peer_id"]
        partners = self.status(name)["partners"]["partners"]
        return next((each for each in partners if each["peer_id"] == self.peer_ids[other]), {})

    def wait_link(self, name, other, kind):
        await_value(lambda: self.see(name, other).get("link") == kind)


@contextlib.contextmanager
def open_homes(folder, **access):
    require(has_routers=True)
    if not shutil.which("turnserver"):
        pytest.skip("there is no coturn")
    access["server"] = InternetAccess.OPEN
    names = list(access)
    with contextlib.ExitStack() as stack:
        internet = Internet(names, dict.fromkeys(names, LINE), access)
        stack.callback(internet.close)
        internet.build()
        command = "turnserver -n --stun-only --no-cli --no-tls --no-dtls --log-file stdout"
        files = f"--pidfile={folder}/coturn.pid", f"--db={folder}/coturn.db"
        with internet.enter("server"):
            coturn = subprocess.Popen([*command.split(), *files], stdout=subprocess.DEVNULL)
        stack.enter_context(coturn)
        stack.callback(coturn.kill)
        with internet.enter("server"):
            await_value(lambda: ask_stun(f"{internet.addresses['server']}:3478"))
        yield stack.enter_context(contextlib.closing(Homes(folder, names, internet)))
    for log in folder.rglob("*.log"):
        assert "Traceback" not in log.read_text(), log
