"""Libraries' objects come back in their exact types, and behave as their pickles would."""

import copy
import inspect
import os
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import numpy as np
import pytest

from econode.values import Unsendable, decode, describe, encode, find_difference, libraries
from tests.functions.executor.library_samples import (
    LIBRARIES,
    TEXTS,
    X,
    Y,
    digest_samples,
    make_own_classes,
    make_samples,
    read,
    use,
    write,
)

pytestmark = [pytest.mark.networks, pytest.mark.filterwarnings("ignore")]
ROOT = Path(__file__).parents[3]


def run_python(code, *arguments):
    done = subprocess.run(
        [sys.executable, "-c", code, *arguments],
        cwd=ROOT,
        env={**os.environ, "PYTHONHASHSEED": "7"},
        capture_output=True,
        text=True,
        check=True,
    )
    return done.stdout.split("\n")[:-1]


@pytest.mark.parametrize("library", LIBRARIES)
def test_objects_behave_as_before(library):
    for sample in make_samples(library):
        data = write(sample)
        found = read(data)
        assert type(found) is type(sample)
        # An estimator gets copies of the arrays that were checked, so it shares fewer.
        assert library == "sklearn" or write(found) == data
        # Using an object can change it, and the samples are shared.
        is_kept = isinstance(sample, BaseException | tuple) or hasattr(sample, "_xp")
        assert use(found) == use(sample if is_kept else copy.deepcopy(sample))


def test_another_process_writes_the_same_bytes():
    code = f"from {digest_samples.__module__} import *; print(*digest_samples(), sep='\\n')"
    assert run_python(code) == digest_samples()


def test_each_listed_name_is_a_class_or_function_of_one_kind():
    names = [name for kind in libraries.KINDS.values() for name in kind.classes]
    assert len(names) == len(set(names))
    for name in (*names, *libraries.CONSTANTS):
        module, _, last_name = name.partition(":")
        if not last_name.startswith("PassiveAggressive"):  # users may have scikit-learn before 1.10
            assert callable(getattr(import_module(module), last_name))


def test_only_building_a_value_imports_its_library(tmp_path):
    (path := tmp_path / "all").write_bytes(write([make_samples(x) for x in LIBRARIES]))
    code = """if True:
        import io, sys
        from econode.values import decode, encode, find_difference
        data = open(sys.argv[1], "rb").read()
        find_difference(data, data, 1e-9), decode(encode([io.BytesIO(), KeyError(1)]))
        print(*sys.modules, sep="\\n")"""
    loaded = {name.partition(".")[0] for name in run_python(code, path)}
    assert not loaded & {"numpy", "scipy", "sklearn", "polars", "xarray", "networkx", "PIL"}


def make_with_number(number):
    import networkx as nx
    import polars as pl
    import xarray as xr
    from PIL import Image
    from scipy import sparse
    from sklearn import ensemble, tree

    rows = X * number
    return [
        tree.DecisionTreeRegressor(max_depth=2, random_state=0).fit(X, rows[:, 0]),
        ensemble.HistGradientBoostingRegressor(max_iter=1, random_state=0).fit(X, rows[:, 0]),
        *(sparse.dok_array(rows), pl.Series([[number, None]]), xr.DataArray(rows)),
        *(nx.Graph([(1, 2, {"weight": number})]), Image.fromarray(rows)),
    ]


def test_floats_within_objects_are_compared_within_the_tolerance():
    rows = (map(write, make_with_number(x)) for x in (1.0, 1 + 1e-6, 1.1))
    for reference, near, far in zip(*rows, strict=True):
        assert near != reference
        assert find_difference(reference, near, 1e-3) is None
        assert find_difference(reference, far, 1e-3)


def test_the_timings_of_a_search_are_not_compared():
    from sklearn.base import clone

    search = next(x for x in make_samples("sklearn") if hasattr(x, "param_grid"))
    assert find_difference(write(search), write(clone(search).fit(X, Y)), 0.0) is None
    assert read(write(search)).refit_time_ == search.refit_time_


def test_an_estimator_that_appears_twice_stays_one():
    model = make_samples("sklearn")[0]
    first, second = read(write([model, model]))
    assert first is second


def test_a_path_is_a_file_only_if_it_gets_a_number():
    paths = [Path("written"), Path("/mentioned")]
    assert describe(paths, {paths[0]: 0}.get) == ["list", ["file", 0], ["path", "/mentioned"]]
    assert decode(encode(paths)) == paths


def test_an_estimator_fitted_on_a_frame_keeps_its_columns_and_output():
    import pandas as pd
    from sklearn.compose import make_column_selector, make_column_transformer
    from sklearn.preprocessing import OneHotEncoder, StandardScaler

    frame = pd.DataFrame({"a": X[:, 0], "b": X[:, 1], "text": TEXTS})
    model = make_column_transformer(
        (StandardScaler(), frame.columns[:1]),
        (StandardScaler(), make_column_selector(dtype_include=np.number)),
        (OneHotEncoder(sparse_output=False), ["text"]),
    )
    model.set_output(transform="pandas").fit(frame)
    pd.testing.assert_frame_equal(read(write(model)).transform(frame), model.transform(frame))


def make_unsendable():
    import networkx as nx
    import polars as pl
    import pydantic
    import xarray as xr
    from sklearn import ensemble, feature_extraction, pipeline, preprocessing, svm, tree

    stored = xr.DataArray([1])
    stored.encoding["source"] = "a.nc"
    categorical = ensemble.HistGradientBoostingClassifier(max_iter=1, categorical_features=[0])
    return [
        *(SyntaxError("bad"), np.load, pl.LazyFrame(), pl.Series([object()]), stored),
        *(nx.path_graph(3).subgraph([1]), pydantic.create_model("Unnamed")()),
        *(pipeline.Pipeline([], memory="cache"), preprocessing.FunctionTransformer(lambda x: x)),
        *(feature_extraction.text.CountVectorizer(input="filename"), svm.SVC(kernel=np.dot)),
        *(categorical.fit(Y[:, None], Y), tree.DecisionTreeClassifier().fit(X, Y).tree_),
        type("OwnTree", (tree.DecisionTreeClassifier,), {})(),
    ]


def test_the_writer_refuses_what_the_reader_would():
    for value in make_unsendable():
        own = [f"{type(value).__module__}:OwnTree"]
        with pytest.raises(Unsendable, match="cannot be returned"):
            encode(value, classes=own)


def test_no_validator_or_constructor_of_the_buyers_runs():
    own = make_own_classes()
    assert read(write(own["Row"](id=1))).id == 2
    assert str(read(write(own["Declined"](7, reason="late")))) == "order 7: late"


REFUSED_ESTIMATORS = """
    Birch BisectingKMeans DictionaryLearning FeatureAgglomeration FixedThresholdClassifier
    FrozenEstimator GaussianProcessClassifier HDBSCAN Isomap IterativeImputer
    LabelPropagation LabelSpreading
    LatentDirichletAllocation LocallyLinearEmbedding MiniBatchDictionaryLearning MiniBatchNMF
    MiniBatchSparsePCA OutputCodeClassifier PatchExtractor PolynomialCountSketch
    RadiusNeighborsClassifier RadiusNeighborsTransformer SGDOneClassSVM SelfTrainingClassifier
    SparseCoder SpectralBiclustering SpectralCoclustering SplineTransformer
    TunedThresholdClassifierCV
"""


def fit_small(kind):
    """Fit an estimator on the first input that it takes, with few iterations."""
    from sklearn.linear_model import LogisticRegression, Ridge
    from sklearn.preprocessing import StandardScaler

    inner = Ridge() if "Regressor" in kind.__name__ else LogisticRegression()
    inner.fit(X, Y)  # a frozen estimator takes a fitted one
    parameters = inspect.signature(kind).parameters
    needed = {
        "estimator": inner,
        "estimators": [("a", inner)],
        "steps": [("a", inner)],
        "transformers": [("a", StandardScaler(), [0])],
        "transformer_list": [("a", StandardScaler())],
        "param_grid": {"C": [1]},
        "param_distributions": {"C": [1]},
        "dictionary": X[:2],
    }
    small = {"n_estimators": 2, "max_iter": 3, "n_components": 2, "cv": 2, "random_state": 0}
    small |= {"max_subpopulation": 9, "perplexity": 3, "n_best": 2, "thresholds": 3}
    options = {x: small[x] for x in parameters if x in small}
    for name in needed.keys() & parameters.keys():
        if parameters[name].default is inspect.Parameter.empty or "Self" in kind.__name__:
            options[name] = needed[name]
    if kind.__name__ == "TSNE":
        options["max_iter"] = 250
    inputs = [(X, Y), (X, Y + 1), (X, Y % 2), (X, np.eye(3)[Y]), (X[:, 0], Y), (X @ X.T, Y)]
    for given in (*inputs, (Y,), (TEXTS,), ([{"a": 1}],), (X.reshape(1, 12, 12),)):
        try:
            model = kind(**options).fit(*given)
            return model, given[0], predict_all(model, given[0])
        except Exception:  # estimators refuse an input by many types of errors
            continue
    raise AssertionError(f"{kind.__name__} takes none of the inputs")


def predict_all(model, given):
    names = "predict", "predict_proba", "transform", "score_samples"
    outcomes = (getattr(model, name)(given.copy()) for name in names if hasattr(model, name))
    return [x.toarray() if hasattr(x, "toarray") else x for x in outcomes]


@pytest.mark.full
def test_each_estimator_predicts_as_before_or_is_refused():
    from sklearn.utils import all_estimators

    refused = []
    for name, kind in all_estimators():
        model, given, expected = fit_small(kind)
        try:
            data = encode(model)
        except Unsendable:
            refused.append(name)
            continue
        found = decode(data)
        assert type(found) is kind
        for after, before in zip(predict_all(found, given), expected, strict=True):
            if np.asarray(before).dtype.kind == "f":
                # A copy of a strided array is contiguous, and BLAS may then round differently.
                np.testing.assert_allclose(after, before, rtol=1e-9, atol=1e-12, err_msg=name)
            else:
                np.testing.assert_equal(after, before, name)
    assert refused == REFUSED_ESTIMATORS.split()
