"""A dishonest node that floods the others with messages.

It keeps as many one-credit payments to itself pending as an account may, sends each batch of
payments again and again, and adds meaningless frames.
"""

from collections.abc import Awaitable, Callable

import trio

from node.cli import main
from node.committee_services import CommitteeServices
from node.place import Place
from protocols.ledger.operations.operation import Transfer
from protocols.pbft.submitter import IN_FLIGHT_MAX, pack_submits
from protocols.router import encode_frame

LEFT_FREE = 32
"""The slots for pending operations that are left for the node's own bids and results."""
PAUSE_S = 0.1
REPEATS = 3
JUNK = b"\xa0"
"""An empty CBOR map: a valid frame, but not a message."""
JUNK_FRAMES = 10

Run = Callable[[CommitteeServices], Awaitable[None]]


def flood_beside(honest: Run) -> Run:
    """Wrap `CommitteeServices.run`, so that `flood` runs beside the normal services."""

    async def run(staff: CommitteeServices) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(honest, staff)
            nursery.start_soon(flood, staff.place)

    return run


async def flood(place: Place) -> None:
    """Send payments, their repeats and junk to all members until cancelled."""
    me = place.node.key.public
    transport = place.node.transport
    while True:
        sent = []
        while len(place.account) < IN_FLIGHT_MAX - LEFT_FREE:
            ordered = place.account.try_submit(Transfer(me, 1))
            if ordered is None:
                break
            sent.append(ordered.request)
        again = [encode_frame(each) for each in pack_submits(place.id, sent)] * REPEATS
        for member in place.committee.members:
            for frame in (*again, *[JUNK] * JUNK_FRAMES):
                transport.send(member, frame)
        await trio.sleep(PAUSE_S)


if __name__ == "__main__":
    setattr(CommitteeServices, "run", flood_beside(CommitteeServices.run))  # noqa: B010
    main()
