"""API requests and responses for graphs: jobs of several tasks that use one another's results."""

from typing import Annotated, Any

import msgspec

from identity.schema import Positive
from node.schemas.answer import Answer
from protocols.extras.graphs.graph import STEPS_MAX, File
from protocols.extras.graphs.walk import ItemState, WalkState

GRAPH_BYTES_MAX = 512 * 1024
"""The largest GraphOrder: enough for a few thousand files."""
GRAPHS_PER_PAGE_MAX = 100

GraphDocument = Annotated[
    dict[str, Any], msgspec.Meta(extra_json_schema={"$ref": "#/components/schemas/Graph"})
]
"""A graph as the user wrote it, not yet validated by `protocols.extras.graphs.graph.read_graph`."""


class GraphOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to run a graph: a job of several tasks that use one another's results.

    `files` lists the files for each path or pattern that the graph names; upload their contents
    first.
    """

    graph: GraphDocument
    files: dict[str, tuple[File, ...]] = msgspec.field(default_factory=dict)


class GraphTask(Answer, frozen=True):
    """The progress of one task in a graph (a job of dependent tasks).

    `id` identifies its latest attempt, `tries` counts the attempts, and `paid` is their total cost.
    For an item of a pack, `id` is `TASK.NUMBER`. The state `taken` means that the node is
    submitting the task.
    """

    state: ItemState
    tries: int
    paid: int
    id: str | None = None
    input: str | None = None
    output: str | None = None
    reason: str = ""


class GraphStep(Answer, frozen=True):
    """One step of a graph (a job of dependent tasks): the tasks that carry it out, and the steps
    whose results it needs.

    `tasks` is empty until their number is known.
    """

    name: str
    capability: str
    sources: tuple[str, ...]
    tasks: tuple[GraphTask, ...]
    verification: str = "exact"
    """How the step's results are verified; `accepted` results are not verified."""


class GraphShown(Answer, frozen=True):
    """The progress and the cost so far of a graph (a job of dependent tasks).

    `paid` plus `held` (reserved for running tasks) never exceeds `budget`.

    In the state `stopping`, no more tasks start, because of `reason`, and the running ones end.
    `waiting`: why the next tasks cannot be opened now.
    """

    id: str
    name: str
    state: WalkState
    committee: str
    budget: Positive
    paid: int
    held: int
    tasks: int
    """The number of tasks known so far."""
    done: int
    created_ms: int
    ended_ms: int | None
    reason: str = ""
    waiting: str = ""
    steps: Annotated[tuple[GraphStep, ...], msgspec.Meta(max_length=STEPS_MAX)] = ()
    """The steps, each after those that it depends on; omitted in lists of graphs."""


class Graphs(Answer, frozen=True):
    """A list of graphs (jobs of dependent tasks), newest first."""

    graphs: tuple[GraphShown, ...]
    next: str | None = None
