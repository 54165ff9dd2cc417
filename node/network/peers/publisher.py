"""Keeps this node's own signed address record up to date."""

from msgspec.structs import replace

from identity.schema import U63_MAX
from node.machine.beat import await_beat
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from protocols.network.addresses import ADDRESS_CHARS_MAX, ADDRESSES_MAX, AddressRecord, sign_record

POLL_SECONDS = 1.0
RENEW_MS = 86_400_000
"""An unchanged record is signed again after this time, so that peers do not take it for stale."""


class AddressPublisher:
    """Puts the node's own record into its address book, from where it is passed on."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node

    async def run(self) -> None:
        while True:
            self._renew()
            await await_beat(POLL_SECONDS)

    def _renew(self) -> None:
        """Sign a new address record if its content has changed or the record is old.

        The new record is dated later than the newest known one, so that peers prefer it. That works
        even after a restore from backup, or if the clock was put back, because peers send this
        node's last record back to it.
        """
        node = self._node
        now_ms = read_clock_ms()
        own = [
            address for address in node.list_own_addresses() if len(address) <= ADDRESS_CHARS_MAX
        ]
        addresses = tuple(own[:ADDRESSES_MAX])
        previous = node.addresses.get(node.key.public)
        is_dialable = node.transport.reach.is_dialable
        if is_dialable is None:  # nobody has tried since the start
            is_dialable = bool(
                previous and previous.record.reachable and previous.addresses == addresses
            )
        is_reachable = is_dialable and node.main.light is None
        record = AddressRecord(addresses, is_reachable, node.main.committee.epoch, now_ms)
        if previous is not None:
            previous_ms = previous.record.time_ms
            if (
                replace(record, time_ms=previous_ms) == previous.record
                and now_ms < previous_ms + RENEW_MS
            ):
                return
            record = replace(record, time_ms=min(max(now_ms, previous_ms + 1), U63_MAX))
        node.addresses.add_record(sign_record(node.key, node.network, record))
