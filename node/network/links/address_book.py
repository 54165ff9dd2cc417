"""The newest signed address record of each peer, within a bound.

A record lists the addresses at which its signer can be dialled. Records are passed from peer to
peer, and anybody can make a key, so the records of known accounts are preferred.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import IntEnum

from econode.text.quantities import Unclear
from node.home.addresses import has_port_zero, is_wildcard, read_address
from node.machine.clock import read_clock_ms
from node.network.links.circuit import is_circuit, read_circuit
from protocols.network.addresses import AddressRecord, verify_record

RECORDS_MAX = 256
STALE_MS = 7 * 86_400_000
"""A record whose time differs this much from the local clock may be evicted for another."""


class RecordWorth(IntEnum):
    """How much a peer's record is worth to this node."""

    UNKNOWN = 0
    """The peer has no account that this node knows of. This node's ledger may be behind, or this
    node may be a light node, which does not hold all accounts.
    """
    ACCOUNT = 1
    NEEDED = 2
    """This node itself, a member, or a peer that this node keeps a connection to."""


@dataclass(frozen=True, slots=True)
class AddressEntry:
    """A peer's record, its signed bytes, and those of its addresses that can be dialled."""

    record: AddressRecord
    data: bytes
    addresses: tuple[str, ...]

    @property
    def direct(self) -> tuple[str, ...]:
        """The addresses that lead through no relay."""
        return tuple(address for address in self.addresses if not is_circuit(address))


def is_usable(address: str) -> bool:
    """Whether a text from a peer is the multiaddr of one host and port, or of a relay at one."""
    try:
        circuit = read_circuit(address)
        direct = address if circuit is None else circuit[1]
        return (
            read_address(direct) == direct and not is_wildcard(direct) and not has_port_zero(direct)
        )
    except Unclear, ValueError:
        return False


class AddressBook:
    """Holds records of any signer, but confirms only those of accounts. Only confirmed records are
    passed on, stored, and offered as peers to dial."""

    def __init__(self, network: bytes, get_standing: Callable[[bytes], RecordWorth]) -> None:
        self._network = network
        self._get_standing = get_standing
        self._entries: dict[bytes, AddressEntry] = {}
        self._confirmed: dict[bytes, int] = {}
        """The `version` at which each peer's present record was confirmed, in ascending order."""
        self.version = 0
        """Grows with each record that is confirmed."""

    def get(self, peer: bytes) -> AddressEntry | None:
        return self._entries.get(peer)

    def add_record(self, data: bytes) -> bytes:
        """Keep a signed record if it is its signer's newest, and if there is room. Returns the
        signer. Raises InvalidBytes."""
        peer, record = verify_record(data, self._network)
        known = self._entries.get(peer)
        should_store = record.time_ms > known.record.time_ms if known else self._make_room(peer)
        if should_store:
            self._entries[peer] = AddressEntry(
                record, data, tuple(filter(is_usable, record.addresses))
            )
            self._confirmed.pop(peer, None)
            self._confirm(peer)
        return peer

    def confirm_accounts(self) -> None:
        """Confirm the records whose signers have turned out to be accounts."""
        for peer in self.list_unconfirmed():
            self._confirm(peer)

    def list_unconfirmed(self) -> list[bytes]:
        return [peer for peer in self._entries if peer not in self._confirmed]

    def list_confirmed(self, after: int = 0) -> Iterator[tuple[int, bytes, AddressEntry]]:
        """The version, signer and entry of each record confirmed since version `after`."""
        for peer, version in self._confirmed.items():
            if version > after:
                yield version, peer, self._entries[peer]

    def _confirm(self, peer: bytes) -> None:
        if self._get_standing(peer) > RecordWorth.UNKNOWN:
            self.version += 1
            self._confirmed[peer] = self.version

    def _make_room(self, peer: bytes) -> bool:
        """Make room for the peer's record, and return whether that succeeded.

        In a full book only a strictly less valuable record is evicted: records of equal value would
        keep displacing each other.
        """
        if len(self._entries) < RECORDS_MAX:
            return True
        now_ms = read_clock_ms()

        def weigh(other: bytes) -> tuple[RecordWorth, bool]:
            standing = self._get_standing(other)
            is_fresh = abs(now_ms - self._entries[other].record.time_ms) < STALE_MS
            return standing, is_fresh

        least_valuable = min(self._entries, key=weigh)
        if weigh(least_valuable) >= (self._get_standing(peer), True):  # a new one counts as fresh
            return False
        del self._entries[least_valuable]
        self._confirmed.pop(least_valuable, None)
        return True
