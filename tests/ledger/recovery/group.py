"""A lone founder and its partners as whole nodes in this process, on loopback."""

import shutil
from contextlib import asynccontextmanager

import trio
from msgspec.structs import replace

from devnet.founding import found, write_home
from devnet.manifest import choose_addresses
from identity.keys import PrivateKey
from node.home.config import Config, Consensus, NetworkConfig
from node.home.folder import Home
from node.ledger.recovery.waiting import RestoreWait
from node.maintenance.backup import write_backup
from node.maintenance.rejoin import find_split, read_loss, rejoin
from node.maintenance.restore import restore_backup
from node.maintenance.restore_key import restore_key
from node.monitoring.alarms import list_alarms
from node.node import open_node
from node.services.orders import order
from node.services.trading import describe_trading
from protocols.genesis import Parameters
from protocols.ledger.operations.operation import Transfer
from protocols.ledger.semantics import SUPPORTED

WAIT_S_MAX = 90
NOWHERE = "/ip4/127.0.0.1/tcp/1"


async def until(holds, what):
    with trio.move_on_after(WAIT_S_MAX):
        while not holds():
            await trio.sleep(0.02)
        return
    raise AssertionError(f"not within {WAIT_S_MAX} s: {what}")


def ignore(*_):
    """Takes the progress of a backup."""


class Owner:
    """One home and, while it runs, its `node`."""

    def __init__(self, group, name, key, address):
        self.group, self.name, self.key, self.address = group, name, key, address
        self.home, self.node, self.is_light = Home(group.folder / name), None, False
        self.announce = ()
        write_home(self.home, key, group.genesis)

    def __repr__(self):
        return self.name

    async def start(self):
        await self.group.nursery.start(self._run)

    async def _run(self, task_status):
        network = NetworkConfig(
            listen=(self.address,), announce=self.announce, multicast=False, light=self.is_light
        )
        config = Config(network=network, consensus=Consensus(allow_single=True))
        self._stop, self._stopped = trio.Event(), trio.Event()
        async with open_node(self.home, config, self.key, self.group.genesis) as self.node:
            task_status.started()
            await self._stop.wait()
        self.node = None
        self._stopped.set()

    async def stop(self):
        if self.node is not None:
            await self.place.flush()  # so the home holds all that the test saw the node execute
            self._stop.set()
            await self._stopped.wait()

    @property
    def place(self):
        return self.node.main

    @property
    def position(self):
        return self.place.chain.get_position()

    @property
    def code(self):
        """Why it cannot trade; empty if it can."""
        return describe_trading(self.place).code

    @property
    def alarms(self):
        return " ".join(list_alarms(self.node))

    @property
    def recovery(self):
        return self.node.services[RestoreWait].describe(self.place.id)

    def get_free(self, other):
        return self.place.chain.state.stake.get(other.key.public, "free")

    async def pay(self, other, amount):
        """The position of the confirmed payment."""
        with trio.fail_after(WAIT_S_MAX):
            return (await order(self.place, Transfer(other.key.public, amount))).position

    async def resume(self):
        await self.node.services[RestoreWait].resume(self.place.id)

    async def back_up(self):
        await self.place.flush()
        target = self.group.folder / f"{len(list(self.group.folder.iterdir()))}.backup"
        return write_backup(self.home, target, with_key=True, with_blobs=False, progress=ignore)[0]

    async def lose_disk(self, backup, *, lies=False):
        """Restore `backup`, or without one the key alone. The node is not started."""
        await self.stop()
        lost = self.home.path.rename(self.home.path.with_suffix(".lost"))
        if backup is None:
            restore_key(self.home, lost / "node.key", lost / "genesis.json")
        else:
            restore_backup(backup, self.home, key=None, votes_are_current=lies, progress=ignore)
        shutil.rmtree(lost)

    async def rejoin(self, **changes):
        """Give up this node's side of a split, and start again. Returns what was lost."""
        await self.stop()
        split = replace(find_split(self.home), **changes)
        loss = read_loss(self.home, split)
        rejoin(self.home, split, loss)
        await self.start()
        return loss


class Group:
    def __init__(self, folder, nursery, **parameters):
        self.folder, self.nursery = folder, nursery
        key, addresses = PrivateKey.generate(), choose_addresses(1)
        rules = {"parameters": Parameters(**parameters), "semantics": SUPPORTED}
        self.genesis = found("club", [key], addresses, 10_000, 2_000_000, (), **rules)
        self.founder = Owner(self, "founder", key, addresses[0])
        self.partners = []

    async def add(self, name, *, is_light=False, is_hidden=False):
        """A running partner with credits. A hidden one announces a port at which nobody listens."""
        partner = Owner(self, name, PrivateKey.generate(), choose_addresses(1)[0])
        partner.is_light = is_light
        partner.announce = (NOWHERE,) if is_hidden else ()
        self.partners.append(partner)
        await self.founder.pay(partner, 100_000)
        await partner.start()
        await self.level(partner)
        return partner

    def list_running(self):
        return [each for each in (self.founder, *self.partners) if each.node is not None]

    async def level(self, *owners):
        """Wait until these owners, or all that run, have the founder's ledger."""
        owners = (self.founder, *(owners or self.list_running()))
        await until(lambda: len({x.place.chain.get_head() for x in owners}) == 1, "one head")

    async def stop(self):
        for each in self.list_running():
            await each.stop()


@asynccontextmanager
async def open_group(folder, **parameters):
    async with trio.open_nursery() as nursery:
        group = Group(folder, nursery, **parameters)
        await group.founder.start()
        yield group
        await group.stop()
