"""Creates a network from nodes that start together and know each other's addresses.

Until a founder's node runs, this module listens at its address and answers with its identity. Each
founder asks all others. The genesis (the file that defines the network) is computed from their
answers alone, so it is the same everywhere.

A founder is done when all report the same genesis, or when another founder's node is running: that
founder finished only after all had the genesis.
"""

import re
from collections.abc import Callable
from functools import partial

import msgspec
import trio

from identity.schema import TimeMs
from node.home.addresses import check_dialable, is_websocket
from node.home.credits import FOUNDER_BOND, FOUNDER_FREE
from node.home.folder import Home
from node.problem import Problem
from protocols.genesis import Genesis, InvalidGenesis, Member, dump_genesis, parse_genesis
from protocols.ledger.semantics import SUPPORTED

BOND = FOUNDER_BOND
FREE = FOUNDER_FREE
ASK_SECONDS_MAX = 2.0
POLL_SECONDS = 0.2
HELLO = b"\x13/multistream/1.0.0\n"
"""The first bytes of a libp2p connection. A node that is already running echoes them."""
LINE_BYTES_MAX = 1_024


class FounderIntroduction(msgspec.Struct, frozen=True):
    """The message by which a node introduces itself to the others with which it founds a network.

    `network` is the id of the genesis that it has written, if any. `made_ms` is the modification
    time of its key file.
    """

    peer: str
    made_ms: TimeMs
    network: str = ""


class Founders(msgspec.Struct, frozen=True):
    """The name of a network that is being founded, and the addresses of all nodes that found it."""

    name: str
    addresses: tuple[str, ...]


def read_founders(text: str) -> Founders:
    """Parse `NAME=HOST:PORT,HOST:PORT`. Raises Problem."""
    name, equals, rest = text.strip().partition("=")
    where = "ECONODE_FOUNDERS"
    addresses = [check_dialable(part, where) for part in re.split(r"[,\s]+", rest.strip()) if part]
    if not equals or not addresses:
        remedy = "such as village=a.example:4710,b.example:4710"
        detail = f"expected NAME=ADDRESS,ADDRESS, got {text!r}"
        raise Problem("invalid-founders", detail, where=where, remedy=remedy)
    if (address := next(filter(is_websocket, addresses), None)) is not None:
        remedy = "name their TCP ports, or make the genesis with `econode genesis`"
        detail = f"founders meet over plain TCP, and {address} is a WebSocket"
        raise Problem("invalid-founders", detail, where=where, remedy=remedy)
    return Founders(name.strip(), tuple(addresses))


def read_founder(answer: bytes) -> FounderIntroduction | None:
    """Decode the answer from a founder's address; None if it is invalid."""
    try:
        return msgspec.json.decode(answer, type=FounderIntroduction)
    except ValueError, RecursionError:
        return None


class Meeting:
    """One node's side of the protocol that founds a network. `run` returns once all founding nodes
    have the same genesis, the file that defines the network."""

    def __init__(
        self, home: Home, founders: Founders, own: str, tell: Callable[[str], None]
    ) -> None:
        self._home = home
        self._founders = founders
        self._own_address = own
        self._report_progress = tell
        # The genesis's creation time comes from the key files' modification times, and not from the
        # clock, so that an attempt after an interruption computes the same genesis.
        made_ms = home.key_path.stat().st_mtime_ns // 1_000_000
        self._founders_by_address = {own: FounderIntroduction(home.load_peer_id(), made_ms)}
        self._reported_missing = ""

    async def run(self, listen: str) -> None:
        """Answer and ask the other founders until all agree. Raises Problem and OSError."""
        _, _, host, _, port, *_ = listen.split("/")  # /ip4/HOST/tcp/PORT
        async with trio.open_nursery() as nursery:
            serve = partial(trio.serve_tcp, self._send_identity, int(port), host=host)
            await nursery.start(serve)
            while not await self._poll_founders():
                await trio.sleep(POLL_SECONDS)
            nursery.cancel_scope.cancel()

    async def _send_identity(self, stream: trio.SocketStream) -> None:
        with trio.move_on_after(ASK_SECONDS_MAX):
            try:
                await stream.receive_some(LINE_BYTES_MAX)
                await stream.send_all(
                    msgspec.json.encode(self._founders_by_address[self._own_address]) + b"\n"
                )
            except trio.BrokenResourceError:
                return  # the asker has hung up, and will ask again

    async def _poll_founders(self) -> bool:
        """Ask all other founders once, and return whether the founding is complete."""
        running = set[str]()
        async with trio.open_nursery() as nursery:
            for address in self._founders.addresses:
                if address != self._own_address:
                    nursery.start_soon(self._query_founder, address, running)
        if running:
            if self._home.genesis_path.exists():
                return True
            raise Problem(
                "founded-already",
                f"the founder at {min(running)} is already running, so the network exists, but this"
                " node's folder lacks the network's genesis file",
                where=str(self._home.path),
                remedy="restore the home of this founder, or join by an invitation",
                status=409,
            )
        missing = ", ".join(
            address
            for address in self._founders.addresses
            if address not in self._founders_by_address
        )
        if missing:
            if missing != self._reported_missing:
                self._report_progress(f"waiting for the founders at {missing}")
            self._reported_missing = missing
            return False
        network = self._write_genesis()
        self._founders_by_address[self._own_address] = msgspec.structs.replace(
            self._founders_by_address[self._own_address], network=network
        )
        return all(founder.network == network for founder in self._founders_by_address.values())

    async def _query_founder(self, address: str, running: set[str]) -> None:
        _, _, host, _, port = address.split("/")
        answer = b""
        with trio.move_on_after(ASK_SECONDS_MAX):
            try:
                async with await trio.open_tcp_stream(host, int(port)) as stream:
                    await stream.send_all(HELLO)
                    while len(answer) < LINE_BYTES_MAX and not answer.endswith(b"\n"):
                        part = await stream.receive_some(LINE_BYTES_MAX)
                        if not part:
                            break
                        answer += part
            except OSError, trio.BrokenResourceError:
                return  # that founder has not started yet
        if answer.startswith(HELLO):
            running.add(address)
        else:
            founder = read_founder(answer)
            if founder is not None:
                self._founders_by_address[address] = founder

    def _write_genesis(self) -> str:
        """Compute and write the genesis, and return the network's id. The file is on disk before
        this founder reports the id to the others.
        """
        members = [
            (self._founders_by_address[address], address) for address in self._founders.addresses
        ]
        genesis = Genesis(
            name=self._founders.name,
            created_ms=max(founder.made_ms for founder, _ in members),
            members=tuple(
                Member(founder.peer, address, BOND, FREE) for founder, address in members
            ),
            semantics=SUPPORTED,
        )
        try:
            genesis = parse_genesis(dump_genesis(genesis))
        except InvalidGenesis as error:
            raise Problem(
                "invalid-genesis",
                f"invalid genesis: {error}",
                where="ECONODE_FOUNDERS",
                remedy="name each founder once, and give each a key of its own",
            ) from None
        network = genesis.compute_network_id().hex()
        if network != self._founders_by_address[self._own_address].network:
            self._home.write_genesis(genesis)
        return network
