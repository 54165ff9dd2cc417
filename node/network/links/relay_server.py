"""A standalone relay, without ledger or account, for peers that know one of its networks' ids."""

from collections.abc import Sequence

import trio

from identity.keys import PrivateKey
from node.network.links.circuit import HOP_PROTOCOL
from node.network.links.host import Libp2pHost
from node.network.links.ipv6 import serve_ipv6
from node.network.links.relay import Relay, RelayLimits
from node.network.links.relay_accounts import ACCOUNTS_PROTOCOL, ListedAccounts
from node.network.links.relay_pass import PASS_PROTOCOL, PassCheck


async def serve_relay(
    key: PrivateKey,
    networks: Sequence[bytes],
    listen: Sequence[str],
    limits: RelayLimits,
    *,
    task_status: trio.TaskStatus[list[str]] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Relay until cancelled. Reports the addresses listened on. Raises ListenError, in a group."""
    passes = PassCheck(key.public, networks)
    listed = ListedAccounts(networks)

    def is_served(peer: bytes) -> bool:
        return passes.has_pass(peer) or listed.is_account(peer)

    host = Libp2pHost(
        key.seed,
        is_reserved=lambda _: False,
        on_inbound=lambda _: None,
        is_account=is_served,
        is_bonded=listed.is_account,  # their connections displace those of other keys
    )
    relay = Relay(
        host,
        limits,
        is_member=lambda _: False,
        allow=is_served,
        is_dialable=lambda: True,
        is_account=listed.is_account,
    )
    async with trio.open_nursery() as nursery:
        try:
            nursery.start_soon(host.run)
            await host.has_started.wait()
            host.serve(PASS_PROTOCOL, passes.answer)
            host.serve(ACCOUNTS_PROTOCOL, listed.answer)
            host.serve(HOP_PROTOCOL, relay.serve)
            await host.listen(list(listen))
            ipv6 = await nursery.start(serve_ipv6, host)
            task_status.started([*host.list_addresses(), *ipv6])
            await trio.sleep_forever()
        finally:
            await host.close()
