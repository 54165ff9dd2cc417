"""A real member whose room for accounts is full admits an account once it has an agent's bond."""

import resource
from functools import partial

import trio

from identity.keys import PrivateKey
from node.network.links.transport import PeerAddress, Transport
from protocols.ledger.operations.operation import Bond
from protocols.pbft.submitter import Submitter
from tests.system.network import Network
from tests.waiting import until

FILES, ROOM = 256, 32


def test_a_bond_displaces_one_account_and_nobody_else_is_closed(tmp_path):
    keys = [PrivateKey.generate() for _ in range(ROOM + 1)]
    network = Network(tmp_path, 1, accounts=keys)
    (node,) = network.nodes
    try:
        node.start_alone()
        resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (FILES, FILES))
        trio.run(_crowd, network, keys)
    finally:
        network.end()


async def _crowd(network, keys):
    (node,) = network.nodes
    member = [PeerAddress(node.key.public, network.addresses[0])]
    callers, lost = [Transport(key.seed, [], network_id=network.id) for key in keys], []
    *early, late = callers

    def note(caller, _peer, is_up):
        if not is_up:
            lost.append(caller)

    async with trio.open_nursery() as nursery:
        for caller in callers:
            await nursery.start(caller.run)
        for caller in early:
            caller.on_link = partial(note, caller)
            caller.set_peers(member)
            await until(lambda caller=caller: caller.links()[0].connected)
        late.set_peers(member)
        await until(lambda: "raise the limit on open files" in node.read_log())
        assert (lost, late.links()[0].frames_in) == ([], 0)

        signer = Submitter(network.genesis.make_committee(), keys[-1], 1)
        bond = signer.sign(Bond(network.genesis.parameters.bond_min)).data
        await trio.to_thread.run_sync(node.client.submit_operation, bond)
        await until(lambda: lost and late.links()[0].connected, 60)
        assert lost == early[:1]
        nursery.cancel_scope.cancel()
