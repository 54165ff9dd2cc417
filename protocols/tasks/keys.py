"""Lists the decryption keys that a buyer must give to the sellers and checkers of its encrypted
inputs, and the fees for giving them.

The buyer (`requester`) learns who runs and checks a task only after the committee has chosen them.
It then gives each of them the input's key in an operation, which costs a fee.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from crdt.facts import TaskTerms
from protocols.ledger import task_terms
from protocols.ledger.operations.operation import Operation
from protocols.ledger.operations.tasks import GiveKeys
from protocols.ledger.state import EconomyState
from protocols.ledger.task_model import COMMIT_STAGES


@dataclass(frozen=True, slots=True)
class WantedKey:
    """A key that the buyer owes: `reader` needs it to decrypt `input` in this round of a task."""

    task: bytes
    round: int
    reader: bytes
    input: bytes
    input_bytes: int


def list_wanted_keys(
    state: EconomyState, requester: bytes, pending: Iterable[Operation] = ()
) -> list[WantedKey]:
    """Keys that `requester` should give now, without those that its `pending` operations give."""
    bodies = (operation.body for operation in pending)
    pending_keys = {
        (key.task, key.round, key.reader)
        for body in bodies
        if isinstance(body, GiveKeys)
        for key in body.keys
    }
    return [
        WantedKey(task.id, task.round, reader, task.input, task.input_bytes)
        for task in state.books.tasks.values()
        if task.terms.sealed and task.requester == requester and task.stage in COMMIT_STAGES
        for reader in task.waiting
        if reader not in task.keys and (task.id, task.round, reader) not in pending_keys
    ]


def compute_key_fees(state: EconomyState, terms: TaskTerms) -> int:
    return task_terms.compute_key_fees(state.parameters, state.committee.n, terms)


def sum_key_fees(state: EconomyState, requester: bytes) -> int:
    """The free credits that the buyer must keep for the fees of giving its open tasks' keys.

    Before version 6 of the rules these fees are not in escrow. If the buyer cannot afford to give a
    key, the task fails and the buyer pays for it.
    """
    own_tasks = (task for task in state.books.tasks.values() if task.requester == requester)
    return sum(
        compute_key_fees(state, task.terms)
        for task in own_tasks
        if not task.rules.escrowed_key_fees
    )
