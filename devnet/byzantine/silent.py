"""A faulty member that follows the log, but sends no votes, proposals or operations.

It fetches the batches that it misses, so it executes all of them. Nobody learns that it offers
work, and while it is the primary, nothing is ordered.
"""

from collections.abc import Callable

from node.cli import main
from node.pbft.driver import Driver
from protocols.messages import AskState, FetchBatches, FetchBody, FetchState, Status
from protocols.step import Send

QUESTIONS = (AskState, FetchBatches, FetchBody, FetchState, Status)


def keep_silent(honest: Callable[[Driver, Send], None]) -> Callable[[Driver, Send], None]:
    """Wrap `Driver.send`, so that it drops all messages except those needed to follow the log."""

    def send(driver: Driver, item: Send) -> None:
        if isinstance(item.message, QUESTIONS):
            honest(driver, item)

    return send


if __name__ == "__main__":
    setattr(Driver, "send", keep_silent(Driver.send))  # noqa: B010 - replaced on purpose
    main()
