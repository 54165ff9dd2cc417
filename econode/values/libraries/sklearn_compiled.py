"""Encodes and safely rebuilds the compiled parts of scikit-learn's estimators: trees and losses.

The estimators are results from untrusted machines. Compiled code follows the indices of a decision
tree's children and features without bounds checks, so they are validated here. Such a tree is
accepted only inside its estimator, since the tree's own `predict` does not check the input's number
of columns.

Search trees (`KDTree`, `BallTree`) and loss functions are made anew by their constructors, so none
of their inner state comes from the sender.
"""

from importlib import import_module
from typing import Any

from econode.values.libraries.kind import (
    LibraryKind,
    expect_array,
    expect_indices,
    expect_integer,
    qualify_names,
    require,
)
from econode.values.tree import expect

HISTOGRAM_PACKAGE = "sklearn.ensemble._hist_gradient_boosting"
_METRICS = {
    "ChebyshevDistance64": "chebyshev",
    "EuclideanDistance64": "euclidean",
    "HaversineDistance64": "haversine",
    "ManhattanDistance64": "manhattan",
    "MinkowskiDistance64": "minkowski",
}
_LOSSES = """AbsoluteError ExponentialLoss HalfBinomialLoss HalfGammaLoss HalfMultinomialLoss
    HalfPoissonLoss HalfSquaredError HalfTweedieLoss HalfTweedieLossIdentity HuberLoss
    PinballLoss"""
_LOSS_OPTIONS = ("delta", "power", "quantile")


def _numpy() -> Any:
    return import_module("numpy")


def split_nodes(nodes: Any) -> dict[str, Any]:
    """Return a tree's array of nodes as one array for each field. The padding bytes between the
    fields would differ from run to run, and so make equal trees look different."""
    return {name: nodes[name] for name in _list_fields(nodes.dtype)}


def _list_fields(dtype: Any) -> tuple[str, ...]:
    """The fields that are sent. Only categorical splits, which are refused, read the other one."""
    return tuple(name for name in dtype.names if name != "left_cat_bitset")


def _build_nodes(fields: dict[str, Any], dtype: Any) -> Any:
    names = _list_fields(dtype)
    require(tuple(expect(fields, dict)) == names, f"nodes with the fields {names}")
    count = len(expect_array(fields[names[0]], "iuf", (None,)))
    nodes = _numpy().zeros(expect_integer(count, 1), dtype)
    for name, column in fields.items():
        nodes[name] = expect_array(column, dtype[name].kind, (count,))
    return nodes


def _validate_and_measure_depth(is_leaf: Any, left: Any, right: Any) -> int:
    """Return a tree's depth. Raises ValueError unless each node but the first has one parent,
    which comes before it; so no path runs in a circle or leaves the nodes."""
    numpy = _numpy()
    count = len(is_leaf)
    parents = numpy.tile(numpy.flatnonzero(~is_leaf), 2)
    children = numpy.concatenate([left[~is_leaf], right[~is_leaf]]).astype(numpy.int64)
    require(numpy.array_equal(numpy.sort(children), numpy.arange(1, count)), "one parent a node")
    require((children > parents).all(), "each child after its parent")
    ancestors = numpy.zeros(count, numpy.int64)
    distances = numpy.zeros(count, numpy.int64)
    ancestors[children] = parents
    distances[children] = 1
    while ancestors.any():  # each round doubles the distance, until all ancestors are the root
        ancestors, distances = ancestors[ancestors], distances + distances[ancestors]
    return int(distances.max())


def split_tree(tree: Any) -> tuple[Any, ...]:
    """Return the parts of a decision tree from which `build_tree` rebuilds it."""
    state = tree.__getstate__()
    nodes = split_nodes(state["nodes"])
    parts = tree.n_classes.copy(), tree.max_depth, nodes, state["values"]
    return (*parts, tree._n_categories.copy()) if "split_kind" in nodes else parts


def build_tree(
    features: int, classes: Any, depth: int, fields: Any, values: Any, categories: Any = None
) -> Any:
    """Build a decision tree's compiled `Tree` from untrusted parts.

    From scikit-learn 1.10 on, a tree holds a number of `categories` for each feature. They are sent
    though all must be -1, so that a short result cannot claim a width that fills the memory.
    """
    module = import_module("sklearn.tree._tree")
    nodes = _build_nodes(fields, module.NODE_DTYPE)
    left = nodes["left_child"]
    right = nodes["right_child"]
    is_leaf = left == -1
    require((right[is_leaf] == -1).all(), "leaves without children")
    # `decision_path` sizes its buffer by the depth.
    depth = expect_integer(depth, _validate_and_measure_depth(is_leaf, left, right), len(nodes))
    expect_indices(nodes["feature"][~is_leaf], expect_integer(features, 1))
    require(expect_array(classes, "i", (None,)).min() >= 1, "a class for each output")
    expect_array(values, "f", (len(nodes), len(classes), int(classes.max())))
    arguments = [features, classes.astype(_numpy().intp), len(classes)]
    if "split_kind" in fields:
        is_numeric = (expect_array(categories, "i", (features,)) == -1).all()
        require(is_numeric and not nodes["split_kind"][~is_leaf].any(), "no categorical features")
        arguments.append(categories)
    tree = module.Tree(*arguments)
    state = {"max_depth": depth, "node_count": len(nodes), "nodes": nodes}
    tree.__setstate__({**state, "values": _numpy().ascontiguousarray(values)})
    return tree


def build_predictor(features: int, fields: Any) -> Any:
    """Build a tree of histogram boosting. Categorical splits are refused, so it has no bitsets."""
    common = import_module(f"{HISTOGRAM_PACKAGE}.common")
    nodes = _build_nodes(fields, common.PREDICTOR_RECORD_DTYPE)
    require(not nodes["is_categorical"].any(), "no categorical features")
    _validate_and_measure_depth(nodes["is_leaf"] != 0, nodes["left"], nodes["right"])
    expect_indices(nodes["feature_idx"][nodes["is_leaf"] == 0], features)
    predictor = import_module(f"{HISTOGRAM_PACKAGE}.predictor").TreePredictor
    return predictor(nodes, *_numpy().zeros((2, 0, 8), "uint32"))


def _split_search_tree(tree: Any) -> tuple[Any, ...]:
    data, _, _, _, leaf_size, *_, metric, weights = tree.__getstate__()
    power, feature_weights, *_ = metric.__getstate__()
    name = _METRICS.get(type(metric).__name__)
    require(name != "minkowski" or not len(feature_weights), "a metric without weights")
    return data, leaf_size, name, power, weights


def _build_search_tree(
    cls: type, data: Any, leaf_size: int, metric: str, power: float, weights: Any
) -> Any:
    require(metric in _METRICS.values(), f"a metric among {list(_METRICS.values())}")
    expect_array(data, "f", (None, 2 if metric == "haversine" else None))
    if weights is not None:
        expect_array(weights, "f", (len(data),))
    options = {"p": expect(power, float)} if metric == "minkowski" else {}
    leaf_size = expect_integer(leaf_size, 1, 1 << 31)
    return cls(data, leaf_size, metric=metric, sample_weight=weights, **options)


def _split_loss(loss: Any) -> tuple[Any, ...]:
    options = {
        name: float(getattr(holder, name))
        for holder in (loss.closs, loss)
        for name in _LOSS_OPTIONS
        if hasattr(holder, name)
    }
    return options, loss.n_classes, loss.constant_hessian


def _build_loss(cls: type, options: Any, classes: int | None, is_hessian_constant: bool) -> Any:
    for name, number in expect(options, dict).items():
        require(name in _LOSS_OPTIONS and type(number) is float, f"a number for {_LOSS_OPTIONS}")
    loss = cls(**options)
    loss.n_classes = None if classes is None else expect_integer(classes, 1)
    loss.constant_hessian = expect(is_hessian_constant, bool)
    return loss


KINDS = {
    "search_tree": LibraryKind(
        qualify_names({"sklearn.neighbors": "BallTree KDTree"}),
        _split_search_tree,
        _build_search_tree,
    ),
    "loss": LibraryKind(qualify_names({"sklearn._loss.loss": _LOSSES}), _split_loss, _build_loss),
}
