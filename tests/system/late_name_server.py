"""Dials a peer by name, first without a name server and then with one.

It runs in network and mount namespaces of its own. Its argument is the empty file that is mounted
on /etc/resolv.conf there.
"""

import sys

import dns.message
import dns.rrset
import trio

from node.network.links.transport import PeerAddress
from tests.network.links.linking import exchange, find_link, make, running
from tests.waiting import until

SERVER = "127.0.0.2"
"""The C library asks 127.0.0.1 by default, so only a reread resolv.conf leads to this address."""


async def serve_names(task_status):
    with trio.socket.socket(type=trio.socket.SOCK_DGRAM) as server:
        await server.bind((SERVER, 53))
        task_status.started()
        while True:
            query, client = await server.recvfrom(512)
            response = dns.message.make_response(dns.message.from_wire(query))
            name = response.question[0].name
            response.answer.append(dns.rrset.from_text(name, 0, "IN", "A", "127.0.0.1"))
            await server.sendto(response.to_wire(), client)


async def main(resolv_conf):
    one = make(1)
    other = make(2)
    async with running(one, other), trio.open_nursery() as nursery:
        await nursery.start(serve_names)
        port = other.listen_addresses()[0].rpartition("/")[2]
        one.set_peers([PeerAddress(other.public_key, f"/dns4/member.example/tcp/{port}")])
        await until(lambda: "cannot be resolved" in find_link(one, other.public_key).last_error)
        await resolv_conf.write_text(f"nameserver {SERVER}\n")
        await exchange(one, other)
        nursery.cancel_scope.cancel()


if __name__ == "__main__":
    trio.run(main, trio.Path(sys.argv[1]))
