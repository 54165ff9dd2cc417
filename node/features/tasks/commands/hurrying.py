"""The option `--hurry` of `econode task submit`."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from node.commands.common import hint
from node.features.tasks.commands.batch import Batch

if TYPE_CHECKING:
    from node.client.client import NodeClient


def ask_to_hurry(client: "NodeClient", batch: Batch, ids: Sequence[str], told: set[str]) -> None:
    """Shows the notes that `told` lacks. The tasks are open, so a failure is only a note."""
    if not batch.is_hurried:
        return
    from node.features.tasks.routes import HURRY
    from node.features.tasks.schemas import HURRIED_MAX, HurryOrder
    from node.problem import Problem

    for start in range(0, len(ids), HURRIED_MAX):
        wanted = HurryOrder(tuple(each[:64] for each in ids[start : start + HURRIED_MAX]))
        try:
            notes = set(client.call(HURRY, wanted).notes)
        except Problem as problem:
            notes = {f"slow tasks get no second copy: {problem.detail}"}
        for note in sorted(notes - told):
            hint(note, False)
        told |= notes
