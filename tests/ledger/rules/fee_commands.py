"""Commands of the text scenarios about fees and many payments.

transfers FROM TO COUNT           one batch of transfers of a credit each, which go untold
pay_all FROM TO=AMOUNT ...        all of them in one operation
drain NAME TO                     all free credits but the fee, so that none is left
"""

from typing import Any

from crdt.facts import Paid
from protocols.ledger.operations.operation import Body, Transfer
from protocols.ledger.operations.payments import PayAll, Payment
from tests.ledger.rules.world import digest


class FeeCommands:
    """A part of the scenarios' runner, which has `world`, `submit` and `tell`."""

    world: Any
    submit: Any
    tell: Any

    def do_transfers(self, source: str, to: str, count: str) -> list[str]:
        body = Transfer(self.world.keys[to], 1)
        pairs: list[tuple[str, Body]] = [(source, body)] * int(count)
        facts = self.world.run(*self.world.sign_all(pairs))
        return self.tell([fact for fact in facts if not isinstance(fact, Paid)])

    def do_pay_all(self, source: str, *_: str, **payments: str) -> list[str]:
        keys = self.world.keys
        each = [Payment(keys.get(to, digest(to)), int(amount)) for to, amount in payments.items()]
        return self.submit(source, PayAll(tuple(each)))

    def do_drain(self, name: str, to: str) -> list[str]:
        state, keys = self.world.state, self.world.keys
        amount = state.stake.get(keys[name], "free") - state.parameters.operation_fee
        return self.submit(name, Transfer(keys[to], amount))
