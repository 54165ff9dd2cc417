"""Validates the fitted state that scikit-learn's compiled code uses without bounds checks.

Each function takes an estimator with untrusted attributes, and raises if they do not fit together.
An estimator refuses input of another width than `n_features_in_`, so each array must have that
width.

The width is the number of an input's columns (features). The estimators are results from untrusted
sellers, and an array of the wrong size would let compiled code access foreign memory.
"""

from copy import deepcopy
from importlib import import_module
from numbers import Real
from typing import Any

from econode.values.libraries.kind import expect_array, expect_indices, expect_integer, require
from econode.values.libraries.sklearn_attributes import METRICS
from econode.values.libraries.sklearn_compiled import HISTOGRAM_PACKAGE, build_predictor, build_tree
from econode.values.tree import expect


def _expect_class(part: Any, module: str, name: str) -> Any:
    """Return `part` if it has exactly this class.

    An object of another class may have the same attributes, but was validated by other rules.
    """
    is_exact = type(part) is getattr(import_module(module), name)
    require(is_exact, f"a {name}, got {type(part).__name__}")
    return part


def _expect_rows(part: Any, shape: tuple[int, int]) -> None:
    if import_module("scipy.sparse").issparse(part):
        require(part.format == "csr" and part.shape == shape, f"a CSR matrix of the shape {shape}")
    else:
        expect_array(part, "biuf", shape)


def restore_tree(model: Any) -> None:
    """Rebuild a decision tree's `tree_` from its parts. This covers forests too, because each of
    their trees checks the input's width. Categorical features pass through an encoder after that
    check, so they are refused."""
    require(getattr(model, "is_categorical_", None) is None, "no categorical features")
    model.tree_ = build_tree(model.n_features_in_, *expect(model.tree_, tuple))


def check_boosting(model: Any) -> None:
    """Check gradient boosting. Its compiled code adds the predictions of each column of
    `estimators_` to a column of the initial prediction (`init_`), so the numbers of columns must
    match."""
    stages = expect_array(model.estimators_, "O", (None, model.n_trees_per_iteration_))
    columns = expect_integer(model.n_trees_per_iteration_, 1)
    for estimator in stages.flat:
        tree = _expect_class(estimator, "sklearn.tree", "DecisionTreeRegressor").tree_
        require(tree.n_features == model.n_features_in_, "trees of the estimator's width")
    require(type(model._loss).__module__ == "sklearn._loss.loss", "a loss")
    if type(model.init_) is str:
        require(model.init_ == "zero", "the first guess 'zero'")
    elif type(model).__name__.endswith("Regressor"):
        initial = _expect_class(model.init_, "sklearn.dummy", "DummyRegressor")
        require(columns == expect_integer(initial.n_outputs_, 1) == 1, "one output")
    else:
        initial = _expect_class(model.init_, "sklearn.dummy", "DummyClassifier")
        require(expect(initial._strategy, str) == "prior", "the prior as the first guess")
        expect_integer(initial.n_outputs_, 1, 1)
        classes = len(expect_array(initial.class_prior_, "f", (None,)))
        require(columns == (classes if model._loss.is_multiclass else 1), "a tree for each class")


def restore_histogram_trees(model: Any) -> None:
    """Build the trees of histogram boosting.

    Categorical features are refused. They pass through an encoder first, and nothing would check
    the width of that encoder's output.
    """
    require(model._preprocessor is None, "no categorical features")
    require(not hasattr(model, "_in_fit"), "a finished fit")
    bins = _expect_class(model._bin_mapper, f"{HISTOGRAM_PACKAGE}.binning", "_BinMapper")
    require(not expect_array(bins.is_categorical_, "bu").any(), "no categorical features")
    model._predictors = [
        [build_predictor(model.n_features_in_, fields) for fields in expect(stage, list)]
        for stage in expect(model._predictors, list)
    ]


def check_svm(model: Any) -> None:
    """Check the arrays of libsvm, which takes all sizes from `support_` and `_n_support`."""
    kernels = ("linear", "poly", "rbf", "sigmoid", "precomputed")
    require(expect(model.kernel, str) in kernels, f"a kernel among {kernels}")
    model.support_ = expect_indices(model.support_, expect(model.shape_fit_, tuple)[0])
    vector_count = len(model.support_)
    model._n_support = expect_indices(model._n_support, vector_count + 1)
    class_count = expect_integer(len(model._n_support), 2, 1 << 15)
    if model._impl in ("c_svc", "nu_svc"):
        require(
            model._n_support.sum() == vector_count, f"{vector_count} support vectors in all classes"
        )
    else:
        require(class_count == 2, "two counts of support vectors")
    pair_count = class_count * (class_count - 1) // 2
    expect_array(model._intercept_, "f", (pair_count,))
    has_probability = (
        getattr(model, "_effective_probability", model.probability) or model._probA.size
    )
    for coefficients in (model._probA, model._probB):
        expect_array(coefficients, "f", (pair_count if has_probability else 0,))
    _expect_rows(model._dual_coef_, (class_count - 1, vector_count))
    if expect(model._sparse, bool):
        require(model.kernel != "precomputed", "dense input for a precomputed kernel")
        require(
            model._dual_coef_.nnz == (class_count - 1) * vector_count, "each coefficient stored"
        )
    if model.kernel == "precomputed":
        expect_integer(model.shape_fit_[0], 1)
    else:
        _expect_rows(model.support_vectors_, (vector_count, model.n_features_in_))


def check_neighbours(model: Any) -> None:
    """Check a nearest-neighbours estimator. A classifier uses its labels as indices into an array
    of vote counts, so the labels must be in range."""
    rows = expect_integer(model.n_samples_fit_, 1)
    _expect_rows(model._fit_X, (rows, model.n_features_in_))
    for metric in (model.metric, model.effective_metric_):
        # With precomputed distances, nothing would check the width.
        require(expect(metric, str) in METRICS and metric != "precomputed", "a listed metric")
    for name, option in expect(model.effective_metric_params_, dict).items():
        require(option is None or (name == "p" and isinstance(option, Real)), "no metric's weights")
    if model._tree is not None:
        trees = import_module("sklearn.neighbors")
        data = expect(model._tree, trees.KDTree, trees.BallTree).data
        require(tuple(data.shape) == model._fit_X.shape, "a tree of the fitted samples")
    if type(model).__name__.endswith("Classifier") and not expect(model.outputs_2d_, bool):
        classes = len(expect_array(model.classes_, "biufOUS", (None,)))
        expect_integer(model.n_neighbors, 1, rows)
        model._y = expect_indices(model._y, classes, rows)


def check_centres(model: Any) -> None:
    """Check k-means, and the counts that `partial_fit` updates for each centre."""
    centres = expect_array(model.cluster_centers_, "f", (None, model.n_features_in_))
    expect_integer(len(centres), 1)
    if hasattr(model, "_counts"):
        expect_array(model._counts, "f", (len(centres),))


def check_sgd(model: Any) -> None:
    """Check the weights that `partial_fit` of stochastic gradient descent updates in place."""
    names = ("coef_", "_standard_coef", "_average_coef")
    if not any(hasattr(model, name) for name in names):
        return
    for name in names:
        if name == "coef_" or model.average or getattr(model, name, None) is not None:
            weights = expect_array(getattr(model, name), "f")
            require(weights.size and weights.shape[-1] == model.n_features_in_, "each weight")


def check_one_hot(model: Any) -> None:
    """Check an encoder whose positions of categories become the indices of a sparse matrix."""
    vars(model).update(deepcopy(vars(model)))  # no other object may change what is checked here
    count = model.n_features_in_
    require(len(expect(model.categories_, list)) == count, f"categories for {count} features")
    groups = infrequent_indices = drops = [None] * count
    if expect(model._infrequent_enabled, bool):
        groups = expect(model._default_to_infrequent_mappings, list)
        infrequent_indices = expect(model._infrequent_indices, list)
    if model._drop_idx_after_grouping is not None:
        drops = expect_array(model._drop_idx_after_grouping, "Oi", (count,))
    widths = expect(model._n_features_outs, list)
    for categories, group, indices, drop, width in zip(
        model.categories_, groups, infrequent_indices, drops, widths, strict=True
    ):
        expected_width = _check_and_count_categories(categories)
        if group is not None or indices is not None:
            expected_width = int(expect_indices(group, expected_width, expected_width).max()) + 1
        if drop is not None:
            expect_integer(drop, 0, expected_width - 1)
            expected_width -= 1
        expect_integer(width, expected_width, expected_width)


def _check_and_count_categories(categories: Any) -> int:
    """Count categories, and check their order: a binary search must not end past the last one."""
    count = expect_integer(len(expect_array(categories, "biufOUSMm", (None,))), 1)
    if categories.dtype.kind != "O":
        require(categories.searchsorted(categories).max() < count, "sorted categories")
        return count
    numbers = [value for value in categories if not isinstance(value, str | None)]
    require(all(isinstance(value, Real) for value in numbers), "text or numbers as categories")
    if isinstance(categories[-1], Real):
        require(not any(categories[-1] < value for value in numbers), "sorted categories")
    return count


def check_labels(model: Any) -> None:
    """Check a binarizer whose positions of classes become the indices of a sparse matrix."""
    classes = model.classes_ = expect_array(model.classes_, "biufOUS", (None,)).copy()
    require(len(set(classes)) == len(classes), "distinct classes")
    _check_and_count_categories(import_module("numpy").sort(classes))


def check_one_vs_rest(model: Any) -> None:
    """Allow only multiclass labels in a `OneVsRestClassifier`. With other kinds of labels, the
    output of the untrusted inner estimators would become the indices of a sparse matrix."""
    labels = _expect_class(model.label_binarizer_, "sklearn.preprocessing", "LabelBinarizer")
    require(expect(labels.y_type_, str) == "multiclass", "one label of three or more classes")
