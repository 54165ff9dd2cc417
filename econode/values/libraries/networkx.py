"""Encodes and safely rebuilds networkx's four classes of graphs.

A graph may be part of a function's result from an untrusted machine, so it is not unpickled, but
rebuilt from validated parts. Its internal dictionaries are encoded unchanged, since the order of a
node's neighbours decides the results of many algorithms. Both ends of an edge must refer to one and
the same dictionary of the edge's attributes.
"""

from functools import cached_property
from typing import Any

from econode.values.libraries.kind import LibraryKind, qualify_names, require, set_attributes

_INTERNAL_ATTRIBUTES = ("graph", "_node", "_adj", "_succ", "_pred", "__networkx_cache__")


def _split_graph(graph: Any) -> tuple[Any, ...]:
    attributes = {
        name: part
        for name, part in vars(graph).items()
        if name not in _INTERNAL_ATTRIBUTES
        and not isinstance(getattr(type(graph), name, None), cached_property)
    }
    predecessors = graph._pred if graph.is_directed() else None
    return graph.graph, graph._node, graph._adj, predecessors, attributes


def _expect_dict(part: Any) -> Any:
    require(type(part) is dict, f"a dict, got {type(part).__name__}; copy a view of a graph")
    return part


def _check_edges(forward: Any, backward: Any, nodes: Any, is_multigraph: bool) -> None:
    require(_expect_dict(forward).keys() == nodes.keys(), "neighbours for exactly the nodes")
    for node, neighbours in forward.items():
        for neighbour, edge in _expect_dict(neighbours).items():
            require(_expect_dict(edge) is backward[neighbour][node], "each edge at both its ends")
            for parallel in edge.values() if is_multigraph else ():
                _expect_dict(parallel)


def _build_graph(
    cls: type,
    graph_attributes: Any,
    nodes: Any,
    successors: Any,
    predecessors: Any,
    attributes: Any,
) -> Any:
    graph = cls()
    for data in _expect_dict(nodes).values():
        _expect_dict(data)
    if graph.is_directed():
        _check_edges(predecessors, _expect_dict(successors), nodes, graph.is_multigraph())
        graph._pred = predecessors
    else:
        predecessors = successors
    _check_edges(successors, predecessors, nodes, graph.is_multigraph())
    graph.graph = _expect_dict(graph_attributes)
    graph._node = nodes
    graph._adj = successors
    require(
        not set(_INTERNAL_ATTRIBUTES).intersection(_expect_dict(attributes)),
        "the graph's state only once",
    )
    return set_attributes(graph, attributes)


KINDS = {
    "graph": LibraryKind(
        qualify_names({"networkx": "DiGraph Graph MultiDiGraph MultiGraph"}),
        _split_graph,
        _build_graph,
    )
}
