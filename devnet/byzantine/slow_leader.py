"""A dishonest node that delays every batch whenever it is the primary.

It proposes a batch only when most of the view change timeout has passed. Until the first task
exists it behaves normally; otherwise it would be replaced before the test's work began.
"""

from collections.abc import Callable

from node.cli import main
from protocols.ledger.chain import Chain
from protocols.pbft.core import Core
from protocols.pbft.view_change import TIMEOUT_MS
from protocols.step import Step

LATE_MS = TIMEOUT_MS * 3 // 4
"""The delay: it leaves a quarter of the timeout for the votes, and for a busy machine."""

Propose = Callable[[Core, int, Step], None]


def has_tasks(core: Core) -> bool:
    return isinstance(core.application, Chain) and any(core.application.state.tasks())


def delay(honest: Propose) -> Propose:
    """Wrap `Core.propose`, so that it waits until the oldest pending operation is LATE_MS old."""

    def propose(core: Core, now_ms: int, step: Step) -> None:
        since_ms = core.pool.get_oldest_ms()
        if core.is_primary and since_ms is not None and has_tasks(core):
            due_ms = since_ms + LATE_MS
            if now_ms < due_ms:
                step.wake(due_ms)
                return
        honest(core, now_ms, step)

    return propose


if __name__ == "__main__":
    setattr(Core, "propose", delay(Core.propose))  # noqa: B010 - replaced on purpose
    main()
