"""Submits evidence of misbehaviour to a committee, once for each offender.

Evidence is a pair of contradicting signed statements. A proven offender loses its bond, the credits
that it has locked as security.
"""

from node.pbft.account import Account, SubmittedOperation
from protocols.ledger.chain import Chain
from protocols.ledger.operations.operation import Accuse, AccuseCommittee
from protocols.router import Seat


class Accuser:
    """Accuses offenders in one committee, each only once: a bond can be lost only once."""

    def __init__(self, chain: Chain, seat: Seat, account: Account, me: bytes) -> None:
        self._chain = chain
        self._seat = seat
        self._account = account
        self._me = me
        self._accusations: dict[bytes, SubmittedOperation] = {}

    def accuse(self, offender: bytes, body: Accuse | AccuseCommittee) -> None:
        """Submit `body`, unless this node cannot pay the fee or has accused the offender before."""
        if offender in self._accusations or self._seat.is_halted or not self.can_pay():
            return
        accusation = self._account.try_submit(body)
        if accusation is not None:
            self._accusations[offender] = accusation

    def can_pay(self) -> bool:
        """Whether this node's account can pay an operation's fee; members ignore it otherwise."""
        state = self._chain.state
        return state.stake.get(self._me, "free") >= max(1, state.parameters.operation_fee)

    def is_pending(self, offender: bytes) -> bool:
        """Whether this node has submitted an accusation of `offender` that is still pending."""
        accusation = self._accusations.get(offender)
        pending = self._account.get_pending()
        return accusation is not None and accusation.request.operation in pending
