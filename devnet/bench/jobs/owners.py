"""Acts as the node owners of the benchmark scenario `club`.

It types their commands, lets them buy from each other, checks their balances, and moves their
nodes' clocks ahead.
"""

import re
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import permutations
from pathlib import Path
from typing import Any

import econode
from devnet.bench.jobs.lab import Lab
from devnet.bench.jobs.sites import BenchSite
from econode.machine.syncing import write_atomic
from econode.node import Node
from node.machine.clock import CLOCK_FILE_VARIABLE
from node.membership.seats.steward import POLL_SECONDS

TRADE_S_MAX = 180.0


class BenchOwners:
    """The owners. Each shares a machine of `site`, and sells a command that counts words.

    The first owner founds the network. Their clocks begin `ahead_s` seconds ahead of the real time.
    Methods raise Problem if a command fails, or a node does not reach the awaited state in time.
    """

    def __init__(
        self, folder: Path, names: Sequence[str], site: BenchSite, ahead_s: int = 0
    ) -> None:
        self.site = site
        self._clock = folder.resolve() / "clock"
        self._ahead_s = ahead_s
        write_atomic(self._clock, str(ahead_s).encode())
        self.lab = Lab(folder, names, {CLOCK_FILE_VARIABLE: str(self._clock)}, site.enter)
        self.ids = self.lab.peer_ids

    def list_online(self) -> list[str]:
        return [name for name in self.lab.names if name in self.lab.nodes]

    def found(self) -> str:
        """The founder runs `up`. Returns the invitation that it prints."""
        name = self.lab.names[0]
        self.switch_on(name, "--share")
        log = self.lab.nodes[name].log_path
        line = re.compile(r"join (econode1-\S+)\s")
        self.lab.wait(name, lambda _: bool(line.search(log.read_text())), "print an invitation")
        self.open_shop(name)
        return str(line.findall(log.read_text())[0])

    def invite(self, name: str) -> str:
        return str(self.lab.type(name, "invite")["line"])

    def join(self, name: str, line: str, *options: str) -> None:
        """Start joining with the invitation `line`. An owner with a forwarded port starts its node
        by `up` instead, since only `up` takes that address."""
        words = ("join", line, "--share", *options)
        addresses = self.site.list_options(name)
        if "--address" in addresses:
            self.lab.type(name, *words, "--no-start")
            self.switch_on(name)
        else:
            self.lab.start(name, *words, *addresses)

    def switch_on(self, name: str, *options: str) -> None:
        self.lab.start(name, "up", *options, *self.site.list_options(name))

    def open_shop(self, name: str) -> None:
        """Wait until the node can trade and shares its machine, then offer the word count."""

        def shares(node: Node) -> bool:
            status = node.ask("GET", "/v1/status")
            self.ids[name] = status["peer_id"]
            return bool(status["trading"]["works"]) and "native" in status["own"]["offers"]

        self.lab.wait(name, shares, "trade and share its machine")
        self.lab.allow_all(name)
        self.lab.serve(name, "--command", "wc -w", "--name", f"count-{name}")

    def wait_status(self, name: str, holds: Callable[[Any], bool], what: str) -> None:
        self.lab.wait(name, lambda node: holds(node.ask("GET", "/v1/status")), what)

    def wait_members(self, names: Collection[str]) -> None:
        """Wait until all who are online see exactly these members."""
        wanted = {self.ids[name] for name in names}

        def sees_them(node: Node) -> bool:
            return {each["peer_id"] for each in node.ask("GET", "/v1/members")["members"]} == wanted

        for name in self.list_online():
            self.lab.wait(name, sees_them, f"see the members {', '.join(names)}")

    def wait_applicants(self, names: Collection[str], state: str, consents_min: int = 1) -> None:
        """Wait until all who are online see these applicants in a state of `member list`."""
        wanted = {self.ids[name] for name in names}

        def sees_them(node: Node) -> bool:
            return wanted <= {
                each["peer_id"]
                for each in node.ask("GET", "/v1/members")["applicants"]
                if each["state"] == state and len(each["consents"]) >= consents_min
            }

        for name in self.list_online():
            self.lab.wait(name, sees_them, f"see {', '.join(names)} as {state} for a seat")

    def wait_reliance(self, names: Collection[str]) -> None:
        """Wait until each `status` says that the network depends on exactly these nodes."""
        wanted = {self.ids[name] for name in names}
        what = f"say that the network depends on {', '.join(names) or 'no single node'}"
        for name in self.list_online():
            self.wait_status(name, lambda now: set(now["depends_on"]["peers"]) == wanted, what)

    def let_pass(self, seconds: int) -> None:
        """Move all clocks ahead.

        A node that a member sees disconnected at that moment counts as absent for the whole jump.
        So first wait until all nodes are connected, and the members have noticed it.
        """
        online = self.list_online()
        for name in online:
            self._wait_connected(name, {self.ids[other] for other in online if other != name})
        for name, up_s in [(name, self._read_status(name)["uptime_s"]) for name in online]:
            self._wait_look(name, up_s)
        self._ahead_s += seconds
        write_atomic(self._clock, str(self._ahead_s).encode())

    def list_trades(self, is_ring: bool) -> list[tuple[str, str]]:
        """The (buyer, seller) pairs of online owners: each with the next if `is_ring`, else all."""
        online = self.list_online()
        ring = zip(online, [*online[1:], online[0]], strict=True)
        return list(ring if is_ring else permutations(online, 2))

    def trade(self, buyer: str, seller: str) -> tuple[int, list[str]]:
        """Run a function and a call on the seller's machine. Returns the function's cost, and the
        failures."""
        lab = self.lab
        lab.wait_offer(buyer, "native", self.ids[seller])
        lab.wait_offer(buyer, f"count-{seller}", self.ids[seller])
        base = time.time_ns()  # a fresh input, so that no cache has the result
        others = [peer for name, peer in self.ids.items() if name not in (buyer, seller)]
        with lab.visit(buyer) as node:
            with econode.Executor(node=lab.connect(buyer), local=0, avoid=others) as pool:
                power = pool.submit(pow, base, 2).result(TRADE_S_MAX)
            words = node.call(f"count-{seller}", "one two three")
        failures = [f"{buyer}'s function gave {power}"] * (power != base * base)
        failures += [f"{buyer}'s call gave {words!r}"] * (words.strip() != b"3")
        return pool.spent, failures

    def audit(self) -> tuple[int, list[str]]:
        """Check that, at one log position, all owners see the same balances, and that these add up.

        Returns the credits burned so far, and a message for each failed check.
        """
        online = self.list_online()
        deadline_s = time.monotonic() + TRADE_S_MAX
        while True:
            stakes = [self.lab.type(name, "stake", "show") for name in online]
            if len({each["position"] for each in stakes}) == 1 or time.monotonic() > deadline_s:
                break
        faults = ["the owners see different balances"] * any(each != stakes[0] for each in stakes)
        faults += ["the balances do not add up"] * (not all(each["conserved"] for each in stakes))
        alarms = ((name, x) for name in online for x in self._read_status(name)["alarms"])
        faults += [f"{name}: {x}" for name, x in alarms if CLOCK_FILE_VARIABLE not in x]
        return stakes[0]["burned"], faults

    def list_burns(self) -> Iterator[str]:
        """Yield each fact of the ledger that has burned credits."""
        with self.lab.visit(self.list_online()[0]) as node:
            position = 1
            while entries := node.ask("GET", "/v1/facts", params={"from": position})["entries"]:
                position = entries[-1]["position"] + 1
                facts = (fact for entry in entries for fact in entry["facts"])
                yield from (str(fact) for fact in facts if "burned" in str(fact.get("moves")))

    def count_credits(self, name: str, witness: str) -> int:
        """An owner's free and bonded credits, by the ledger of the node `witness`. Those in escrow
        are left out: sellers may still claim them for calls that they have answered."""
        accounts = self.lab.type(witness, "stake", "show")["accounts"]
        own = [each for each in accounts if each["peer_id"] == self.ids[name]]
        return sum(each["free"] + each["bonded"] for each in own)

    def _read_status(self, name: str) -> Any:
        with self.lab.visit(name) as node:
            return node.ask("GET", "/v1/status")

    def _wait_connected(self, name: str, wanted: set[str]) -> None:
        def is_connected(node: Node) -> bool:
            peers = node.ask("GET", "/v1/peers")["peers"]
            return {each["peer_id"] for each in peers if each["connected"]} == wanted

        self.lab.wait(name, is_connected, "connect to exactly the owners who are online")

    def _wait_look(self, name: str, since_s: float) -> None:
        """Wait until the node's periodic check of who is connected has had time to run twice.

        This goes by uptime, because the API does not show that check's results.
        """
        due_s = since_s + 2 * POLL_SECONDS
        self.wait_status(name, lambda now: now["uptime_s"] > due_s, "go on running")
