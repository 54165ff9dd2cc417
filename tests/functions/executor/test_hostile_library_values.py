"""Crafted parts of libraries' objects are refused, or harmless in ordinary use."""

import random
import sys

import numpy as np
import pytest

from econode.values import InvalidValue, describe, find_difference, libraries
from econode.values.tree import Numbers, encode_tree
from tests.functions.executor.library_samples import (
    LIBRARIES,
    X,
    make_samples,
    name_own_classes,
    read,
    use,
)

pytestmark = [pytest.mark.networks, pytest.mark.filterwarnings("ignore")]
RESERVED = {"__array_interface__": 1}


def find_sample(name):
    """The first sample of a class; with `Class:2`, its second."""
    name, _, number = name.partition(":")
    samples = (x for library in LIBRARIES for x in make_samples(library))
    return [x for x in samples if type(x).__name__ == name][int(number or 1) - 1]


def split(value):
    """An object's kind, class name and parts, for a test to change."""
    return list(libraries.split_object(value, name_own_classes()))


def write_parts(kind, *parts):
    return encode_tree([kind, *describe(parts, classes=name_own_classes())[1:]])


def replace(holder, path, new):
    """Copy containers along a path of keys, and put `new` at its end. A function gets the old."""
    if not path:
        return new(holder) if getattr(new, "__name__", "") == "<lambda>" else new
    key, *rest = path
    copied = list(holder) if isinstance(holder, tuple) else holder.copy()
    copied[key] = replace(holder.get(key) if isinstance(holder, dict) else holder[key], rest, new)
    return tuple(copied) if isinstance(holder, tuple) else copied


def change(model, **attributes):
    changed = object.__new__(type(model))
    vars(changed).update(vars(model), **attributes)
    return changed


TREE, BOOST = "DecisionTreeClassifier", "GradientBoostingClassifier"
HISTOGRAM, NEIGHBOURS = "HistGradientBoostingClassifier", "KNeighborsClassifier"
NODES, STAGE = (0, "tree_", 2), (0, "_predictors", 0, 0)
CRAFTED = [
    # the sample, the path among its parts, the crafted part, and words of the refusal
    (TREE, (0, "is_categorical_"), np.ones(4, bool), "no categorical"),
    (TREE, (*NODES, "split_kind", 0), 1, "no categorical"),
    (TREE, (0, "tree_", 4), lambda x: x[:1], "the shape"),
    ("BytesIO", (1,), 1 << 40, "within the file"),
    ("UnicodeDecodeError", (0,), ("utf-8", b"a", -(1 << 40), 1 - (1 << 40), ""), "within the text"),
    ("ExceptionGroup", (0, 1), range(1 << 40), "expected list"),
    ("Declined", (1, "add_note"), 1, "hides no method"),
    ("SVDResult", (0,), (1, 2), "3 items"),
    ("Polynomial", (0,), range(1 << 40), "expected an array"),
    ("SeedSequence", (0,), [1 << 99_999], "expected an integer|digits"),
    ("SeedSequence", (2,), 1 << 30, "from 4 to 256"),
    ("OptimizeResult", (0,), RESERVED, "does not reserve"),
    ("LinregressResult", (1,), RESERVED, "hides no method"),
    ("CubicSpline", (1,), lambda x: x[:2], "number of coefficients"),
    ("BSpline", (2,), 99, "knots"),
    ("rv_continuous_frozen", (0,), "test", "a listed distribution"),
    ("csr_array", (2, 0), 4, "indices below 4"),
    ("csr_array", (2, 0), -1, "indices below 4"),
    ("csr_array", (2,), lambda x: np.ma.masked_greater(x + 99, 9), "expected an array"),
    ("csr_array", (3, 1), 99, "indices below"),
    ("csr_array", (3,), lambda x: x[[0, 3, 2, 1, 4]], "never decrease"),
    ("csr_array", (3, 4), 1, "span the data"),
    ("csr_array", (0,), (1 << 40, 4), "the shape"),
    ("bsr_array:2", (0,), (5, 4), "blocks that tile"),
    ("coo_array", (3, 0), 4, "indices below 4"),
    ("coo_array", (0,), (1 << 40, 1 << 40), "fits 64 bits"),
    ("dia_array", (2, 0), 1 << 30, "diagonals within"),
    ("lil_array", (0,), (1 << 40, 4), "the shape"),
    ("dok_array", (2, 0), -1, "indices below 4"),
    ("Series", (2,), b"\1", "1 rows"),
    ("Series:16", (3,), [1 << 40, 0, 0], "all items used"),
    ("Series:17", (3,), [6, 0, 0], "rows of 2 items"),
    ("Series:5", (3,), [range(9)] * 3, "items of String"),
    ("DataFrame", (0,), lambda x: x[:1], "one length"),
    ("Variable", (1,), range(1 << 40), "expected ndarray"),
    ("Variable", (2,), RESERVED, "does not reserve"),
    ("Variable", (3, "source"), "a.nc", "without files"),
    ("Dataset", (1,), RESERVED, "does not reserve"),
    ("DataArray", (3, 0, 0), lambda _: sys.modules["pandas"].RangeIndex(1 << 40), "each position"),
    ("Graph", (2, 9), {1: {}}, "KeyError"),
    ("DiGraph", (1, "new"), {}, "exactly the nodes"),
    ("Graph", (4, "add_edge"), 1, "hides no method"),
    ("Row", (0, "model_dump"), 1, "hides no method"),
    ("Row", (2,), RESERVED, "does not reserve"),
    ("Rows", (2,), {"a": 1}, "no extra fields"),
    ("Image", (1,), 1 << 20, "bytes of pixels"),
    ("Image", (3,), Numbers("|u1", b""), "bytes of pixels"),
    (TREE, (*NODES, "left_child", 0), 999, "one parent"),
    (TREE, (*NODES, "left_child", 0), 0, "one parent"),
    (TREE, (*NODES, "right_child", -1), 1, "leaves without children"),
    (TREE, (*NODES, "feature", 0), 4, "indices below 4"),
    (TREE, (*NODES, "feature", 0), -2, "indices below 4"),
    (TREE, (*NODES, "threshold"), lambda x: x[1:], "the shape"),
    (TREE, (0, "tree_", 1), 1, "expected an integer"),
    (TREE, (0, "tree_", 0, 0), 1 << 40, "the shape"),
    (TREE, (0, "tree_", 3), lambda x: x[1:], "the shape"),
    (TREE, (0, "n_features_in_"), 1, "indices below 1"),
    (TREE, (0, "n_features_in_"), np.array([4]), "expected integer"),
    (TREE, (0, "predict"), np.log, "that the class lacks"),
    (TREE, (0, "__doc_link_template"), "{0}", "that the class lacks"),
    (BOOST, (0, "n_features_in_"), 9, "the estimator's width"),
    (BOOST, (0, "n_trees_per_iteration_"), 1, "the shape"),
    (BOOST, (0, "estimators_", (0, 0)), None, "a DecisionTreeRegressor"),
    (BOOST, (0, "init_"), lambda x: change(x, class_prior_=np.ones(2)), "a tree for each class"),
    (BOOST, (0, "init_"), lambda _: find_sample("SVR"), "a DummyClassifier"),
    (HISTOGRAM, (*STAGE, "left", 0), 999, "one parent"),
    (HISTOGRAM, (*STAGE, "feature_idx", 0), 4, "indices below 4"),
    (HISTOGRAM, (*STAGE, "is_categorical", 0), 1, "no categorical"),
    (HISTOGRAM, (0, "_in_fit"), True, "a finished fit"),
    (HISTOGRAM, (0, "_preprocessor"), lambda _: find_sample("OneHotEncoder"), "no categorical"),
    (HISTOGRAM, (0, "_bin_mapper"), lambda x: change(x, is_categorical_=X > 0), "no categorical"),
    ("SVC", (0, "_n_support", 0), 1, "in all classes"),
    ("SVC", (0, "support_", 0), 36, "indices below 36"),
    *(("SVC", (0, x), lambda x: x[1:], "the shape") for x in ("_intercept_", "_dual_coef_")),
    *(("SVC", (0, x), lambda x: x[1:], "the shape") for x in ("_probB", "support_vectors_")),
    ("SVC:2", (0, "_dual_coef_"), lambda x: type(x)(x.shape), "each coefficient"),
    ("SVR", (0, "_impl"), "c_svc", "that the class lacks"),
    ("SVR", (0, "_n_support"), np.zeros(9, "i4"), "two counts"),
    (NEIGHBOURS, (0, "_y", 0), 3, "indices below 3"),
    (NEIGHBOURS, (0, "_fit_X"), X[:, :2], "the shape"),
    (NEIGHBOURS, (0, "_tree"), lambda x: type(x)(X[:9]), "a tree of the fitted"),
    (NEIGHBOURS, (0, "n_neighbors"), 37, "from 1 to 36"),
    (NEIGHBOURS, (0, "effective_metric_params_", "w"), np.ones(1), "no metric's weights"),
    (NEIGHBOURS, (0, "metric"), "precomputed", "a listed metric"),
    ("MiniBatchKMeans", (0, "cluster_centers_"), X[:3, :2], "the shape"),
    ("MiniBatchKMeans", (0, "_counts"), np.ones(1), "the shape"),
    ("SGDClassifier", (0, "_average_coef"), np.ones((3, 1)), "each weight"),
    ("OneHotEncoder", (0, "_n_features_outs", 3), 1, "from 2 to 2"),
    ("OneHotEncoder", (0, "categories_", 0), lambda x: x[::-1], "sorted categories"),
    ("OneHotEncoder", (0, "_default_to_infrequent_mappings", 0, 0), -9, "indices below"),
    ("OneHotEncoder", (0, "_drop_idx_after_grouping", 0), -9, "from 0 to 2"),
    ("SVR", (0,), {"_get_loss_function": np.log, "_loss_function_": None}, "type object"),
    ("LabelBinarizer", (0, "classes_", 0), 1, "distinct classes"),
    (
        "OneVsRestClassifier",
        (0, "label_binarizer_"),
        lambda x: change(x, y_type_="binary"),
        "three",
    ),
    ("Pipeline", (0, "steps", 0, 1), lambda _: find_sample("DataFrame"), "data or an estimator"),
    ("GridSearchCV", (0, "param_grid", "step__memory"), [None, "cache"], "step__memory"),
    ("GridSearchCV", (0, "best_params_", "step__input"), "filename", "step__input"),
    *(
        ("Pipeline", (0, name), option, f"a safe value for {name}")
        for name, option in {
            "memory": "cache",
            "n_features": 1 << 40,
            "input": "filename",
            "encoding": "idna",
            "n_jobs": 999,
            "importance_getter": "fit.__globals__",
            "stack_method_": ["fit"],
            "warm_start": True,
            "pre_dispatch": "9**9**9",
            "kw_args": {"out": X},
            "vocabulary_": {"a": 1},
            "metric": "mahalanobis",
            "metric_params": {"w": X},
            "interaction_only": 2,
            "verbose_feature_names_out": "{feature_name.__class__}",
            "_response_method": "fit",
        }.items()
    ),
]


@pytest.mark.parametrize(
    ("name", "path", "crafted", "words"), CRAFTED, ids=[f"{x[0]}-{x[1][-1]}" for x in CRAFTED]
)
def test_a_crafted_part_is_refused(name, path, crafted, words):
    kind, class_name, *parts = split(find_sample(name))
    data = write_parts(kind, class_name, *replace(parts, path, crafted))
    with pytest.raises(InvalidValue, match=words):
        read(data)


@pytest.mark.parametrize(
    ("name", "path", "crafted"),
    [
        ("MT19937", ("state", "pos"), 1 << 30),
        ("MT19937", ("state", "key"), np.zeros(624, "u4")),
        ("Philox", ("buffer_pos",), -(1 << 30)),
        ("SFC64", ("state", "state"), range(1 << 40)),
        ("PCG64", ("state",), {"state": 0, "inc": 0}),
    ],
)
def test_a_crafted_state_of_a_generator_is_refused(name, path, crafted):
    *head, state = split(getattr(np.random, name)(1))
    with pytest.raises(InvalidValue, match=r"expected|must be"):
        read(write_parts(*head, replace(state, path, crafted)))


def test_a_tree_with_a_circle_beside_its_root_is_refused():
    kind, name, attributes = split(find_sample(TREE))
    fields = attributes["tree_"][2]
    fields = {x: np.zeros(5, column.dtype) for x, column in fields.items()}
    fields["left_child"][:], fields["right_child"][:] = [1, -1, -1, 3, -1], [2, -1, -1, 4, -1]
    with pytest.raises(InvalidValue, match="each child after its parent"):
        read(write_parts(kind, name, replace(attributes, NODES[1:], fields)))


def test_only_listed_names_are_loaded():
    for parts in (
        ("constant", "os:getcwd"),
        ("estimator", "this:s", {}),
        ("estimator", "sklearn.svm:SVC", {}),
        ("exception", "builtins:SyntaxError", (), {}, (), None),
        ("polars_type", "polars:Object"),
        *(("own_estimator", x, {}) for x in name_own_classes() if not x.endswith("Centre")),
    ):
        with pytest.raises(InvalidValue, match="listed"):
            read(write_parts(*parts))
    assert "this" not in sys.modules


def test_a_change_to_a_shared_array_does_not_reach_checked_indices():
    kind, name, shape, data, indices, pointers = split(find_sample("csr_array"))
    matrix = read(write_parts(kind, name, shape, indices, indices, pointers))
    matrix.data += 99
    assert (len(data), matrix.indices.max()) == (matrix.nnz, 3)


LEAVES = [None, True, False, -1, 0, 1, 2, 7, 1000, -1000, 0.5, float("nan"), "", "auto", b""]


def list_slots(tree):
    """Each list within a tree with each of its positions."""
    if type(tree) is list:
        for position, part in enumerate(tree):
            yield tree, position
            yield from list_slots(part)


def mutate(tree, rng, leaves):
    """Change one part of a tree. Most changes keep the tree well-formed, to reach the checks."""
    slots = list(list_slots(tree))
    arrays = [node for node, at in slots if at == 0 and node[0] == "array" and len(node) == 4]
    action = rng.randrange(6)
    if action < 3 and arrays:
        node = rng.choice(arrays)
        array = np.frombuffer(node[3], node[1]).reshape(node[2][1:]).copy()
        if action == 0 and array.ndim:
            array = array.swapaxes(0, -1)[1:].swapaxes(0, -1) if rng.random() < 0.5 else array[1:]
        elif array.size and array.dtype.kind in "iuf":
            number = rng.choice([x for x in leaves if type(x) is int])
            array.flat[rng.randrange(array.size)] = np.array(number).astype(array.dtype)
        node[2:] = ["tuple", *array.shape], array.tobytes()
        return
    node, at = rng.choice([slot for slot in slots if slot[1]] or slots)
    if action == 3:
        other, other_at = rng.choice(slots)
        node[at] = copy_tree(other[other_at])
    elif action == 4 and node[0] == "dict":
        del node[at - 1 + at % 2 : at + 1 + at % 2]
    else:
        node[at] = rng.choice(leaves)


def copy_tree(tree):
    return [*map(copy_tree, tree)] if type(tree) is list else tree


def fuzz(library, rounds, seed=0, leaves=LEAVES):
    """Read and use changed samples. Returns how many were accepted."""
    from joblib import parallel_config

    rng, accepted = random.Random(seed), 0
    trees = [describe(x, classes=name_own_classes()) for x in make_samples(library)]
    for _ in range(rounds):
        tree = copy_tree(original := rng.choice(trees))
        mutate(tree, rng, leaves)
        data = encode_tree(tree)
        try:
            value = read(data)
            find_difference(encode_tree(original), data, 1e-9)
        except InvalidValue:
            continue
        with parallel_config("sequential"):  # a changed `n_jobs` would start processes
            use(value)
        accepted += 1
    return accepted


@pytest.mark.parametrize("library", LIBRARIES)
def test_a_changed_object_is_refused_or_can_be_used(library):
    rounds = 300 if library == "sklearn" else 100
    assert 0 < fuzz(library, rounds) < rounds
