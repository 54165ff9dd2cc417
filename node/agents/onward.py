"""Helps a restored member regain its vote in an idle committee, by making the log grow.

A member restored from a backup may have forgotten votes. So it only "observes", and signs nothing,
until a quorum has certified a log position beyond all that it may have voted on
(`protocols/pbft/memory.py`). In an idle committee that never happens. So the member pays itself one
credit again and again, each time in a new log entry. That costs it some 130 operation fees.
"""

import logging

import trio

from identity.errors import EconodeError
from node.logger.lines import about
from node.place import Place
from protocols.ledger.operations.operation import Transfer

logger = logging.getLogger("econode.onward")

IDLE_SECONDS = 30.0
"""A committee that has ordered nothing for this long is idle."""
ORDER_SECONDS_MAX = 60.0


async def go_onward(place: Place) -> None:
    """Until cancelled, make the log grow whenever the committee is idle and this member is still
    barred from voting.
    """
    last_position = -1
    while True:
        await trio.sleep(IDLE_SECONDS)
        position = place.chain.get_position()
        others_form_quorum = place.committee.q < place.committee.n  # quorum size < members
        if (
            position == last_position
            and others_form_quorum
            and place.seat.core.memory.is_observing()
        ):
            logger.info(
                "%s is idle while this member observes there: it pays itself to get past its old "
                "votes",
                place.name,
                extra=about("observing_idle", committee=place.name),
            )
            await _pay_self_while_observing(place)
            position = place.chain.get_position()
        last_position = position


async def _pay_self_while_observing(place: Place) -> None:
    me = place.node.key.public
    with trio.move_on_after(ORDER_SECONDS_MAX) as timeout:
        while place.seat.core.memory.is_observing():
            try:
                submission = await place.account.submit(Transfer(me, 1))
                await submission.wait()
            except EconodeError as error:
                logger.warning(
                    "this restored member has no vote in committee %s until its log grows: %s",
                    place.name,
                    error,
                    extra=about("observing_stuck", committee=place.name),
                )
                return
            timeout.deadline = trio.current_time() + ORDER_SECONDS_MAX
