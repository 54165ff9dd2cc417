"""Objects of each library that travels, and what a buyer ordinarily does with them.

The libraries are imported late: they are installed only for `make test-networks`.
"""

import collections
import contextlib
import datetime
import decimal
import functools
import hashlib
import io
import ipaddress
import json
import pathlib
import re
import warnings

import numpy as np

from econode.values import decode, encode
from econode.values.classes import name_class

X = np.random.RandomState(0).rand(36, 4)
Y = np.arange(36) % 3
TEXTS = ["memory and input", "the red fox", "a red input"] * 12
A, B = [1.0, 2, 4, 7], [2.0, 3, 9, 1]


class Declined(ValueError):
    def __init__(self, order, *, reason):
        super().__init__(f"order {order}: {reason}")
        self.order = order


@functools.cache
def make_own_classes():
    import pydantic
    from sklearn.base import BaseEstimator, TransformerMixin

    class Row(pydantic.BaseModel, extra="allow"):
        id: int
        tags: list[str] = []
        at: datetime.datetime | None = None
        link: pydantic.HttpUrl | None = None
        key: pydantic.SecretStr | None = None
        _seen: int = 0

        @pydantic.field_validator("id")
        @classmethod
        def double(cls, number):
            return 2 * number

    class Rows(pydantic.RootModel[list[Row]]):
        pass

    class Centre(TransformerMixin, BaseEstimator):
        def fit(self, data, target=None):
            self.mean_ = data.mean(0)
            return self

        def transform(self, data):
            return data - self.mean_

    return {x.__name__: x for x in (Row, Rows, Centre, Declined)}


def name_own_classes():
    return {name_class(x): x for x in make_own_classes().values()}


def write(value):
    return encode(value, classes=name_own_classes())


def read(data):
    return decode(data, classes=name_own_classes())


def _catch(call, *arguments):
    try:
        call(*arguments)
    except (ArithmeticError, ValueError) as error:
        error.add_note("a note")
        return error


def _make_standard():
    stream = io.StringIO("a\r\nb", newline="")
    stream.read(1)
    return [
        collections.defaultdict(collections.Counter, a=collections.Counter("ab")),
        *(io.BytesIO(b"xy"), stream, pathlib.Path("books/1.txt"), pathlib.PureWindowsPath("c:/a")),
        *(ipaddress.ip_network("192.0.2.0/24"), float, Declined(7, reason="late")),
        *(_catch(divmod, 1, 0), _catch(b"\xff".decode), _catch(json.loads, "{")),
        *(OSError(2, "gone", "a.txt"), ImportError("no", name="x"), KeyError(("a", 1))),
        ExceptionGroup("two", [ValueError(1), TypeError()]),
    ]


def _make_numpy():
    random = np.random.RandomState(1)
    random.standard_normal()
    kinds = "MT19937", "PCG64", "PCG64DXSM", "Philox", "SFC64"
    return [
        *(np.linalg.svd(X[:3]), np.linalg.eigh(np.eye(2)), np.unique_counts(Y), np.float32),
        *(np.polynomial.Polynomial.fit(A, B, 1), np.polynomial.Chebyshev(A), np.poly1d(A)),
        *(random, np.random.SeedSequence([1, 2]).spawn(1)[0], np.ma.masked_less(A, 2)),
        *(np.random.Generator(getattr(np.random, x)(5)) for x in kinds),
    ]


def _make_scipy():
    from scipy import integrate, interpolate, optimize, stats

    methods = "BFGS", "L-BFGS-B", "Nelder-Mead", "SLSQP"
    solvers = "RK45", "DOP853", "BDF", "Radau", "LSODA"
    tests = stats.linregress, stats.ttest_ind, stats.pearsonr, stats.spearmanr, stats.mannwhitneyu
    return [
        *(optimize.minimize(optimize.rosen, [0.0, 0], method=x) for x in methods),
        optimize.linprog([1, 2], A_ub=[[-1, -1]], b_ub=[-1]),
        optimize.root_scalar(np.cos, bracket=[0, 2]),
        optimize.least_squares(np.sin, [1.0]),
        *(
            integrate.solve_ivp(lambda t, y: -y, (0, 0.1), [1], x, dense_output=True)
            for x in solvers
        ),
        *(test(A, B) for test in (*tests, stats.ks_2samp, stats.wilcoxon, stats.f_oneway)),
        *(stats.describe(A), stats.binomtest(2, 5), stats.chi2_contingency([A, B])),
        *(stats.bootstrap((A,), np.mean, n_resamples=20, rng=1), stats.norm(1, scale=2)),
        *(
            interpolate.CubicSpline(A, X[:2], axis=1),
            interpolate.make_interp_spline(A, X[:2], axis=1),
        ),
    ]


def _make_sparse():
    from scipy import sparse

    dense = X[:4] * (X[:4] > 0.5)
    formats = "csr", "csc", "coo", "bsr", "dia", "lil", "dok"
    return [
        *(getattr(sparse, f"{x}_{kind}")(dense) for x in formats for kind in ("array", "matrix")),
        *(sparse.csr_array(dense[0]), sparse.coo_array(dense.reshape(2, 2, 4))),
        *(sparse.bsr_array(dense, blocksize=(2, 2)), sparse.csc_array((3, 0), dtype=bool)),
    ]


def _make_polars():
    import polars as pl

    day = datetime.datetime(2026, 1, 2, 3)
    columns = {
        "float": pl.Series([0.5, None, float("inf")]),
        "half": pl.Series([0.5, None, 2], dtype=pl.Float16),
        "small": pl.Series([1, None, 3], dtype=pl.UInt8),
        "wide": pl.Series([1 << 100, None, 3], dtype=pl.Int128),
        "text": ["a", None, "für"],
        "bytes": [b"a", None, b""],
        "flag": [True, None, False],
        "null": [None] * 3,
        "date": [day.date(), None, day.date()],
        "time": [day.time(), None, day.time()],
        "zoned": pl.Series([day, None, day]).dt.replace_time_zone("Europe/Berlin"),
        "span": [datetime.timedelta(1), None, datetime.timedelta(0)],
        "money": [decimal.Decimal("1.10"), None, decimal.Decimal("-2.00")],
        "kind": pl.Series(["b", None, "a"], dtype=pl.Categorical),
        "size": pl.Series(["hi", None, "lo"], dtype=pl.Enum(["lo", "hi"])),
        "lists": [[[1.0], None, []], None, []],
        "pairs": pl.Series([[1, None], None, [3, 4]], dtype=pl.Array(pl.Int8, 2)),
        "grid": pl.Series(X[:3].reshape(3, 2, 2)),
        "record": [{"a": 1, "b": ["x"]}, None, {"a": None, "b": None}],
        "records": [[{"a": 1}, None], None, []],
    }
    frame = pl.DataFrame(columns)
    return [frame, frame[:0], frame[1:2], pl.DataFrame(), frame.schema, *frame.get_columns()]


def _make_xarray():
    import pandas as pd
    import xarray as xr

    times = pd.date_range("2026-01-01", periods=3)
    coords = {"t": times, "x": ("x", list("abcd"), {"long": "X"}), "h": ("x", A), "one": 1}
    array = xr.DataArray(X[:3], coords, ("t", "x"), "heat", {"unit": "K"})
    array.encoding = {"dtype": np.dtype("f4")}
    zoned = xr.DataArray([1, 2, 3], {"t": times.tz_localize("UTC")})
    return [
        *(array, array.stack(z=("t", "x")), array.mean(), array.t, array.variable, zoned),
        xr.Dataset({"a": array, "b": array.sum("t")}, attrs={"n": 1}),
        array.groupby_bins("h", 2).mean(),
    ]


def _make_networkx():
    import networkx as nx

    edges = [(2, "a", {"weight": 0.5}), (1, 2), ((0, 1), 2), (1, 2), (1, 1), ("a", 1)]
    classes = nx.Graph, nx.DiGraph, nx.MultiGraph, nx.MultiDiGraph
    graphs = [kind(edges, name="small") for kind in classes]
    for graph in graphs:
        graph.add_node(9, colour="red")
        list(graph.edges)
    return graphs


def _make_pydantic():
    own = make_own_classes()
    row = own["Row"](id="1", at="2026-01-02T03:04+01:00", link="https://example.org", key="k", z=1)
    row._seen = 3
    return [row, own["Rows"]([{"id": 2}])]


def _make_pillow():
    from PIL import Image

    colour = Image.fromarray((X[:9] * 255).astype("u1").reshape(4, 3, 3))
    return [colour, colour.quantize(4), *(colour.convert(x) for x in ("1", "LA", "RGBA", "F"))]


def _make_sklearn():
    from scipy import sparse, stats
    from sklearn import cluster, compose, ensemble, linear_model, neighbors, svm, tree
    from sklearn import model_selection as selection
    from sklearn import preprocessing as prepare
    from sklearn.feature_extraction.text import TfidfVectorizer
    from sklearn.multiclass import OneVsRestClassifier
    from sklearn.pipeline import make_pipeline

    logistic, small = linear_model.LogisticRegression, {"n_estimators": 2, "random_state": 0}
    one_hot = prepare.OneHotEncoder(drop="first", max_categories=3, handle_unknown="ignore")
    columns = compose.make_column_transformer(
        (one_hot, [0]),
        (prepare.FunctionTransformer(np.log1p), slice(1, 3)),
        remainder="passthrough",
    )
    models = [
        tree.DecisionTreeClassifier(max_leaf_nodes=5, random_state=0),
        tree.DecisionTreeRegressor(ccp_alpha=0.01, random_state=0),
        ensemble.RandomForestClassifier(**small),
        ensemble.GradientBoostingClassifier(**small),
        ensemble.GradientBoostingRegressor(loss="huber", **small),
        ensemble.HistGradientBoostingClassifier(max_iter=2, min_samples_leaf=5, random_state=0),
        *(svm.SVC(probability=True, random_state=0), svm.SVR(), one_hot),
        *(neighbors.KNeighborsClassifier(algorithm=x, p=3) for x in ("ball_tree", "brute")),
        OneVsRestClassifier(logistic()),
        cluster.MiniBatchKMeans(3, random_state=0),
        linear_model.SGDClassifier(average=True, random_state=0),
        make_pipeline(make_own_classes()["Centre"](), prepare.StandardScaler(), logistic()),
        make_pipeline(columns, logistic()),
    ]
    grid, spread = {"C": np.array([1.0, 2])}, {"C": stats.loguniform(1, 9)}
    searches = [
        selection.GridSearchCV(logistic(), grid, cv=selection.KFold(2), scoring="f1_macro"),
        selection.RandomizedSearchCV(logistic(), spread, n_iter=2, cv=2, random_state=0),
    ]
    return [
        *(model.fit(X, Y) for model in models + searches),
        prepare.LabelBinarizer().fit(Y),
        svm.SVC().fit(sparse.csr_array(X), Y),
        make_pipeline(TfidfVectorizer(stop_words="english"), logistic()).fit(TEXTS, Y),
        ensemble.RandomForestClassifier(),
    ]


_MAKERS = (
    *(_make_standard, _make_numpy, _make_scipy, _make_sparse, _make_polars, _make_xarray),
    *(_make_networkx, _make_pydantic, _make_pillow, _make_sklearn),
)
LIBRARIES = {make.__name__.removeprefix("_make_"): make for make in _MAKERS}


@functools.cache
def make_samples(library):
    with warnings.catch_warnings(action="ignore"):
        return LIBRARIES[library]()


_METHODS = "predict", "predict_proba", "decision_function", "transform", "score_samples", "apply"
_USES = (
    repr,
    *(lambda x, name=name: getattr(x, name)(X) for name in (*_METHODS, "kneighbors")),
    *(lambda x: x.predict(TEXTS), lambda x: x.decision_path(X).toarray()),
    *(lambda x: x.transform(X).toarray(), lambda x: x.feature_importances_),
    *(lambda x: x.partial_fit(X, Y).predict(X), lambda x: x.cv_results_["mean_test_score"]),
    *(lambda x: x.toarray(), lambda x: (x.T @ x).toarray(), lambda x: x.tocsc().sum(0)),
    *(lambda x: x.hess_inv.todense(), lambda x: x.sol(0.05), lambda x: x.confidence_interval()),
    *(lambda x: x.intercept_stderr, lambda x: x.cdf(1), lambda x: x(1.5)),
    *(lambda x: x.standard_normal(700), lambda x: x.spawn(1)[0].random()),
    *(
        lambda x: x.read(),
        lambda x: (x.args, sorted(vars(x).items()), str(x)),
        lambda x: (x.name, x.path),
    ),
    *(lambda x: x.to_list(), lambda x: (x.rows(), x.schema), lambda x: x.sort()),
    *(lambda x: (x.to_dict(), x.encoding), lambda x: x.sel(x="b"), lambda x: x.t.to_index().freq),
    *(lambda x: (x.graph, x.nodes.data(), x.edges.data(), x.adj), lambda x: x.pred),
    *(lambda x: (x.model_dump_json(), sorted(x.model_fields_set)), lambda x: x._seen),
    lambda x: (x.size, x.convert("RGBA").tobytes()),
)


def use(value):
    """Do all that a buyer might do with any sample, and return the outcomes by their numbers."""
    outcomes = {}
    with warnings.catch_warnings(action="ignore"):
        for number, call in enumerate(_USES):
            with contextlib.suppress(Exception):  # most uses do not apply
                outcome = call(value)
                is_array = isinstance(outcome, np.ndarray)
                text = repr(outcome.tolist() if is_array else outcome)
                outcomes[number] = re.sub(r" at 0x\w+", "", text)
    return outcomes


def digest_samples():
    """A digest of each sample's bytes. Searches are left out: they hold their timings."""
    samples = (x for library in LIBRARIES for x in make_samples(library))
    untimed = (x for x in samples if not type(x).__name__.endswith("SearchCV"))
    return [f"{type(x).__name__} {hashlib.sha256(write(x)).hexdigest()}" for x in untimed]
