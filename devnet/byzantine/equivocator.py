"""A dishonest node that sends conflicting proposals whenever it is the primary.

It is the normal node with one difference: when its consensus core proposes a batch of operations,
some members are sent another proposal for the same slot, an empty one with a valid signature. At
odd positions one member gets it, and must notice and catch up. At even positions half of them get
it, so that no digest can get its quorum and the view must change.
"""

from collections.abc import Callable

from identity import envelope, schema
from node.cli import main
from node.pbft.driver import Driver
from protocols.messages import (
    PRE_PREPARE_KIND,
    VOTE_BYTES_MAX,
    PrePrepare,
    Propose,
    compute_batch_digest,
)
from protocols.pbft.core import Core
from protocols.step import Send


def choose_fooled(core: Core, seq: int) -> tuple[bytes, ...]:
    """The members that are sent the conflicting, empty proposal for position `seq`."""
    others = [member for member in core.committee.members if member != core.me]
    return tuple(others[: 1 if seq % 2 else (len(others) + 1) // 2])


def tell(core: Core, peer: bytes, hop: Propose) -> Propose:
    """The proposal to send to `peer`: the real one (`hop`), or the conflicting, empty one."""
    statement = envelope.parse(hop.pre_prepare, size_max=VOTE_BYTES_MAX)
    said = schema.decode(statement.payload, PrePrepare, size_max=VOTE_BYTES_MAX)
    if not hop.operations or statement.signer != core.me:
        return hop
    if peer not in choose_fooled(core, said.seq):
        return hop
    other = PrePrepare(said.view, said.seq, compute_batch_digest(hop.time_ms, ()))
    return Propose(
        committee=hop.committee,
        pre_prepare=core.sign(PRE_PREPARE_KIND, other).data,
        time_ms=hop.time_ms,
        operations=(),
        clock=hop.clock,
    )


def equivocate(honest: Callable[[Driver, Send], None]) -> Callable[[Driver, Send], None]:
    """Wrap `Driver.send`, so that each member gets the proposal that `tell` picks for it."""

    def send(driver: Driver, item: Send) -> None:
        message = item.message
        if not isinstance(message, Propose) or message.committee not in driver.router.seats:
            honest(driver, item)
            return
        core = driver.router.seats[message.committee].core
        everybody = [member for member in core.committee.members if member != core.me]
        for peer in everybody if item.to is None else [item.to]:
            honest(driver, Send(peer, tell(core, peer, message)))

    return send


def run() -> None:
    setattr(Driver, "send", equivocate(Driver.send))  # noqa: B010 - a method is replaced on purpose
    main()


if __name__ == "__main__":
    run()
