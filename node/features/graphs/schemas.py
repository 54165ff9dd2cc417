"""Answers and requests of the local API about graphs of tasks."""

from typing import Annotated, Any

import msgspec

from identity.schema import Positive
from node.schemas.answer import Answer
from protocols.graphs.graph import STEPS_MAX, File
from protocols.graphs.walk import ItemState, WalkState

GRAPH_BYTES_MAX = 512 * 1024
"""A GraphOrder: some thousand files."""
GRAPHS_PER_PAGE_MAX = 100

GraphDocument = Annotated[
    dict[str, Any], msgspec.Meta(extra_json_schema={"$ref": "#/components/schemas/Graph"})
]
"""A graph as a person wrote it. `protocols.graphs.graph.read_graph` says what is wrong with it."""


class GraphOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A graph to walk, and the `files` behind each path or pattern that it names. Their contents
    were put before."""

    graph: GraphDocument
    files: dict[str, tuple[File, ...]] = msgspec.field(default_factory=dict)


class GraphTask(Answer, frozen=True):
    """One task of a step. `id` is that of its last attempt, `tries` counts them, `paid` is what
    they have cost. taken: it is being opened."""

    state: ItemState
    tries: int
    paid: int
    id: str | None = None
    input: str | None = None
    output: str | None = None
    reason: str = ""


class GraphStep(Answer, frozen=True):
    """A step, and the steps that it takes from. `tasks` is empty until their number is known."""

    name: str
    capability: str
    sources: tuple[str, ...]
    tasks: tuple[GraphTask, ...]
    verification: str = "exact"
    """How its results are checked; those that are `accepted` are unchecked."""


class GraphShown(Answer, frozen=True):
    """How far a graph is. `paid` and what is under way, `held`, never pass the `budget` together.

    stopping: nothing more is begun, for the `reason`, and what is under way ends. `waiting`: why
    the next tasks cannot be opened now.
    """

    id: str
    name: str
    state: WalkState
    committee: str
    budget: Positive
    paid: int
    held: int
    tasks: int
    """Known so far."""
    done: int
    created_ms: int
    ended_ms: int | None
    reason: str = ""
    waiting: str = ""
    steps: Annotated[tuple[GraphStep, ...], msgspec.Meta(max_length=STEPS_MAX)] = ()
    """Each behind those that it takes from; a list leaves them out."""


class Graphs(Answer, frozen=True):
    """The newest first."""

    graphs: tuple[GraphShown, ...]
    next: str | None = None
