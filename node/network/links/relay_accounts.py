"""Tells a standalone relay which keys are accounts, so that other keys cannot crowd them out.

The relay holds no ledger, and knows only a network's id. That id is the digest of the genesis,
which names the founders. So a founder proves its role by the genesis, and the relay takes its list.
"""

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import trio
from libp2p.io.utils import read_exactly

from node.network.links.host import HANDSHAKE_SECONDS_MAX, Libp2pHost
from node.network.links.peer_ids import read_public_key
from node.network.links.swarm import DialError
from node.network.links.yamux import shield_for
from node.text.causes import name_cause
from protocols.genesis import decode_genesis

ACCOUNTS_PROTOCOL = "/econode/1/relay-accounts"
LISTED_ACCOUNTS_MAX = 4_096
_KEY_BYTES = 32
_PART_BYTES = LISTED_ACCOUNTS_MAX * _KEY_BYTES
_LENGTH_BYTES = 4
_ACCEPTED = b"\1"
_REFUSED = b"\0"
_RESET_SECONDS = 1.0


@dataclass(frozen=True, slots=True)
class AccountList:
    """A network's encoded genesis, and the keys of its accounts."""

    genesis: bytes
    keys: tuple[bytes, ...]


async def send_accounts(host: Libp2pHost, to_relay: Any, accounts: AccountList) -> None:
    """Replace the list that a relay has from this founder. Raises DialError."""
    if (size := len(accounts.genesis)) > _PART_BYTES:
        raise DialError(f"the genesis has {size} bytes, and a relay reads at most {_PART_BYTES}")
    stream = None
    try:
        with trio.fail_after(HANDSHAKE_SECONDS_MAX):
            stream = await host.open_stream(to_relay, ACCOUNTS_PROTOCOL)
            for part in (accounts.genesis, b"".join(accounts.keys)):
                await stream.write(len(part).to_bytes(_LENGTH_BYTES) + part)
            answer = await stream.read(1)
    except Exception as error:  # as in `Libp2pHost.dial`
        raise DialError(name_cause(error)) from error
    finally:
        if stream is not None:
            with shield_for(_RESET_SECONDS):
                await stream.reset()
    if answer != _ACCEPTED:
        raise DialError("this node founded none of the relay's networks")


class ListedAccounts:
    """The relay's side: keeps the latest list of each founder of `networks`."""

    def __init__(self, networks: Sequence[bytes]) -> None:
        self._networks = networks
        self._founders: dict[bytes, tuple[bytes, ...]] = {}
        self._lists: dict[tuple[bytes, bytes], set[bytes]] = {}
        """By network and founder."""

    def is_account(self, peer: bytes) -> bool:
        return any(peer in keys for keys in self._lists.values())

    async def answer(self, stream: Any) -> None:
        peer = read_public_key(stream.muxed_conn.peer_id)
        assert peer is not None
        with trio.fail_after(HANDSHAKE_SECONDS_MAX):
            network = self._note_genesis(await _receive_part(stream))
            keys = await _receive_part(stream)
            is_founder = peer in self._founders.get(network, ())
            if is_founder:
                starts = range(0, len(keys), _KEY_BYTES)
                self._lists[network, peer] = {keys[start : start + _KEY_BYTES] for start in starts}
            await stream.write(_ACCEPTED if is_founder else _REFUSED)
            await stream.close()

    def _note_genesis(self, genesis: bytes) -> bytes:
        """Return the network's id, and learn its founders if this relay serves it."""
        network = hashlib.sha256(genesis).digest()
        if network in self._networks and network not in self._founders:
            self._founders[network] = decode_genesis(genesis).get_member_keys()
        return network


async def _receive_part(stream: Any) -> bytes:
    length = int.from_bytes(await read_exactly(stream, _LENGTH_BYTES))
    if length > _PART_BYTES:
        raise ValueError(f"expected at most {_PART_BYTES} bytes, got {length}")
    part = bytearray()
    while len(part) < length:  # `read_exactly` gives up after a fixed number of reads
        if not (piece := await stream.read(length - len(part))):
            raise ValueError(f"expected {length} bytes, got {len(part)}")
        part += piece
    return bytes(part)
