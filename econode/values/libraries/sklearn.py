"""Encodes and safely rebuilds a closed list of scikit-learn's estimators.

An estimator is encoded as its attributes. All attributes must pass the rules in
`sklearn_attributes.py`. Those that are passed to compiled code must also pass a check in
`sklearn_fitted.py`. List a class only after reading what its methods pass to compiled code, to
`getattr` and to constructors of sparse matrices.

The estimators come back as results from untrusted sellers, so an attacker may have chosen any
attribute. `Unchecked` marks a part that is skipped when two runs' results are compared.
"""

import sys
from collections.abc import Callable
from functools import partial
from importlib import import_module
from typing import Any

from econode.values.classes import has_hooks
from econode.values.libraries import sklearn_fitted as fitted
from econode.values.libraries.kind import (
    LibraryKind,
    build_attribute_dict,
    build_from_attributes,
    expect_array,
    qualify_names,
    split_attributes,
)
from econode.values.libraries.sklearn_attributes import check_contents, check_name, check_option
from econode.values.libraries.sklearn_compiled import split_nodes, split_tree
from econode.values.tree import Unchecked, expect

_PLAIN = {
    "calibration": """CalibratedClassifierCV _CalibratedClassifier _SigmoidCalibration
        _TemperatureScaling""",
    "cluster": """AffinityPropagation AgglomerativeClustering DBSCAN MeanShift OPTICS
        SpectralClustering""",
    "compose": "ColumnTransformer TransformedTargetRegressor make_column_selector",
    "covariance": """EllipticEnvelope EmpiricalCovariance GraphicalLasso GraphicalLassoCV LedoitWolf
        MinCovDet OAS ShrunkCovariance""",
    "cross_decomposition": "CCA PLSCanonical PLSRegression PLSSVD",
    "decomposition": """FactorAnalysis FastICA IncrementalPCA KernelPCA NMF PCA SparsePCA
        TruncatedSVD""",
    "discriminant_analysis": "LinearDiscriminantAnalysis QuadraticDiscriminantAnalysis",
    "dummy": "DummyClassifier DummyRegressor",
    "ensemble": """AdaBoostClassifier AdaBoostRegressor BaggingClassifier BaggingRegressor
        ExtraTreesClassifier ExtraTreesRegressor IsolationForest RandomForestClassifier
        RandomForestRegressor RandomTreesEmbedding StackingClassifier StackingRegressor
        VotingClassifier VotingRegressor""",
    "ensemble._hist_gradient_boosting.binning": "_BinMapper",
    "feature_extraction": "DictVectorizer FeatureHasher",
    "feature_extraction.text": "CountVectorizer HashingVectorizer TfidfTransformer TfidfVectorizer",
    "feature_selection": """GenericUnivariateSelect RFE RFECV SelectFdr SelectFpr SelectFromModel
        SelectFwe SelectKBest SelectPercentile SequentialFeatureSelector VarianceThreshold""",
    "gaussian_process": "GaussianProcessRegressor",
    "gaussian_process.kernels": """ConstantKernel DotProduct ExpSineSquared Exponentiation Matern
        Product RBF RationalQuadratic Sum WhiteKernel""",
    "impute": "KNNImputer MissingIndicator SimpleImputer",
    "isotonic": "IsotonicRegression",
    "kernel_approximation": "AdditiveChi2Sampler Nystroem RBFSampler SkewedChi2Sampler",
    "kernel_ridge": "KernelRidge",
    "linear_model": """ARDRegression BayesianRidge ElasticNet ElasticNetCV GammaRegressor
        HuberRegressor Lars LarsCV Lasso LassoCV LassoLars LassoLarsCV LassoLarsIC LinearRegression
        LogisticRegression LogisticRegressionCV MultiTaskElasticNet MultiTaskElasticNetCV
        MultiTaskLasso MultiTaskLassoCV OrthogonalMatchingPursuit OrthogonalMatchingPursuitCV
        PoissonRegressor QuantileRegressor RANSACRegressor Ridge RidgeCV RidgeClassifier
        RidgeClassifierCV TheilSenRegressor TweedieRegressor""",
    "manifold": "ClassicalMDS MDS SpectralEmbedding TSNE",
    "metrics._scorer": "_MultimetricScorer _PassthroughScorer _Scorer",
    "mixture": "BayesianGaussianMixture GaussianMixture",
    "model_selection": """GroupKFold KFold LeaveOneOut RepeatedKFold RepeatedStratifiedKFold
        ShuffleSplit StratifiedKFold StratifiedShuffleSplit TimeSeriesSplit""",
    "multiclass": "OneVsOneClassifier",
    "multioutput": "ClassifierChain MultiOutputClassifier MultiOutputRegressor RegressorChain",
    "naive_bayes": "BernoulliNB CategoricalNB ComplementNB GaussianNB MultinomialNB",
    "neighbors": "KernelDensity NearestCentroid NeighborhoodComponentsAnalysis",
    "neural_network": "BernoulliRBM MLPClassifier MLPRegressor",
    "neural_network._stochastic_optimizers": "AdamOptimizer SGDOptimizer",
    "pipeline": "FeatureUnion Pipeline",
    "preprocessing": """Binarizer FunctionTransformer KBinsDiscretizer KernelCenterer
        LabelEncoder MaxAbsScaler MinMaxScaler Normalizer OrdinalEncoder
        PolynomialFeatures PowerTransformer QuantileTransformer RobustScaler StandardScaler
        TargetEncoder""",
    "random_projection": "GaussianRandomProjection SparseRandomProjection",
    "svm": "LinearSVC LinearSVR",
}
"""By module, the classes that need no check of their fitted state, because only numpy, scipy and
other estimators read that state."""
_BASE_MODULES = (
    *("sklearn.base", "sklearn.utils._metadata_requests", "sklearn.utils._set_output"),
    "sklearn.utils._repr_html.base",
)
"""The modules of `BaseEstimator` and the mixins, from which the buyer's estimators may derive."""


def _count_threads(_: Any) -> Any:
    return import_module("sklearn.utils._openmp_helpers")._openmp_effective_n_threads()


def _rebuild_interpolator(model: Any) -> Any:
    thresholds = (
        expect_array(part, "f", (None,)) for part in (model.X_thresholds_, model.y_thresholds_)
    )
    type(model)._build_f(model, *thresholds)
    return model.f_


_DERIVED: dict[str, Callable[[Any], Any]] = {
    "_n_threads": _count_threads,
    "n_threads": _count_threads,
    "_loss_function_": lambda model: type(model)._get_loss_function(model, model.loss),
    "_cached_dict": lambda _: None,
    "f_": _rebuild_interpolator,
}
"""Functions that recompute certain attributes, by name. These attributes are sent as None, because
they depend on the machine or follow from other attributes.

Methods are taken from the class, since the object's attributes are untrusted.
"""
_PROCESS_LOCAL = frozenset({"_stop_words_id"})
"""Attributes that are not sent: they hold a memory address, and only serve to skip a check."""


def _split(model: Any) -> tuple[dict[str, Any]]:
    attributes = {
        name: None if name in _DERIVED else part
        for name, part in vars(model).items()
        if name not in _PROCESS_LOCAL
    }
    if type(attributes.get("tree_")).__name__ == "Tree":
        attributes["tree_"] = split_tree(model.tree_)
    if "_predictors" in attributes:
        stages = model._predictors
        attributes["_predictors"] = [
            [split_nodes(tree.nodes) for tree in stage] for stage in stages
        ]
    return (attributes,)


def _build(cls: type, attributes: dict[str, Any]) -> Any:
    for name, part in expect(attributes, dict).items():
        check_name(cls, name)
        check_option(name, part)
        check_contents(part)
    model = build_from_attributes(cls, attributes)
    for name, derive in _DERIVED.items():
        if name in attributes:
            setattr(model, name, derive(model))
    return model


def _build_checked(
    check: Callable[[Any], None], marker: str, cls: type, attributes: dict[str, Any]
) -> Any:
    """Build an estimator, and `check` it if it has the attribute `marker`.

    Without that attribute, as before a fit, no compiled code is reached.
    """
    model = _build(cls, attributes)
    if marker in attributes:
        check(model)
    return model


def _split_search(search: Any) -> tuple[dict[str, Any]]:
    """Split a parameter search, marking its timings as `Unchecked`: they differ from run to run."""
    (attributes,) = _split(search)
    if "refit_time_" in attributes:
        attributes["refit_time_"] = Unchecked(search.refit_time_)
    if "cv_results_" in attributes:
        attributes["cv_results_"] = {
            name: Unchecked(column.copy()) if name.endswith(("fit_time", "score_time")) else column
            for name, column in search.cv_results_.items()
        }
    return (attributes,)


def _build_search(cls: type, attributes: dict[str, Any]) -> Any:
    """Build a parameter search, and check its candidates' options, which the next fit or the buyer
    will set on an estimator.
    """
    search = _build(cls, attributes)
    for name in ("param_grid", "param_distributions"):
        grids = attributes.get(name, [])
        for grid in grids if isinstance(grids, list | tuple) else [grids]:
            for option, choices in expect(grid, dict).items():
                for choice in _list_choices(choices):
                    check_option(option, choice)
    tried = expect(attributes.get("cv_results_", {}), dict).get("params", [])
    for candidate in (*expect(tried, list), attributes.get("best_params_", {})):
        for option, choice in expect(candidate, dict).items():
            check_option(option, choice)
    return search


def _list_choices(choices: Any) -> Any:
    """Return the values that a parameter search may try for one option, as a list.

    A range or a distribution is not expanded, but returned as a single value. So it is refused for
    any option that `check_option` restricts.
    """
    if isinstance(choices, import_module("numpy").ndarray):
        return choices.ravel().tolist()
    return choices if isinstance(choices, list | tuple) else [choices]


def _build_sgd(cls: type, attributes: dict[str, Any]) -> Any:
    model = _build(cls, attributes)
    fitted.check_sgd(model)
    return model


def _build_bunch(cls: type, items: dict[str, Any]) -> Any:
    """Build a `Bunch`. An estimator may hold one, so its items follow the rules for attributes."""
    check_contents(items)
    return build_attribute_dict(cls, items)


def _is_own_estimator(cls: type) -> bool:
    base = sys.modules.get("sklearn.base")
    if base is None or not issubclass(cls, base.BaseEstimator):
        return False
    inherited = {
        parent.__module__ for parent in cls.__mro__ if parent.__module__.startswith("sklearn.")
    }
    has_slots = any(vars(parent).get("__slots__") for parent in cls.__mro__)
    return inherited <= set(_BASE_MODULES) and not (has_slots or has_hooks(cls, _BASE_MODULES))


def _qualify_names(by_module: dict[str, str]) -> frozenset[str]:
    return qualify_names({f"sklearn.{module}": names for module, names in by_module.items()})


def _make_kind(check: Callable[[Any], None], marker: str, **by_module: str) -> LibraryKind:
    return LibraryKind(_qualify_names(by_module), _split, partial(_build_checked, check, marker))


KINDS = {
    "estimator": LibraryKind(_qualify_names(_PLAIN), _split, _build),
    "own_estimator": LibraryKind(
        frozenset(), split_attributes, build_from_attributes, _is_own_estimator
    ),
    "bunch": LibraryKind(
        _qualify_names({"utils": "Bunch"}), lambda bunch: (dict(bunch),), _build_bunch
    ),
    "search": LibraryKind(
        _qualify_names({"model_selection": "GridSearchCV RandomizedSearchCV"}),
        _split_search,
        _build_search,
    ),
    "tree_estimator": _make_kind(
        fitted.restore_tree,
        "tree_",
        tree="DecisionTreeClassifier DecisionTreeRegressor ExtraTreeClassifier ExtraTreeRegressor",
    ),
    "boosting": _make_kind(
        fitted.check_boosting,
        "estimators_",
        ensemble="GradientBoostingClassifier GradientBoostingRegressor",
    ),
    "histogram_boosting": _make_kind(
        fitted.restore_histogram_trees,
        "_predictors",
        ensemble="HistGradientBoostingClassifier HistGradientBoostingRegressor",
    ),
    "svm": _make_kind(fitted.check_svm, "support_vectors_", svm="NuSVC NuSVR OneClassSVM SVC SVR"),
    "neighbours": _make_kind(
        fitted.check_neighbours,
        "_fit_method",
        neighbors="""KNeighborsClassifier KNeighborsRegressor KNeighborsTransformer
            LocalOutlierFactor NearestNeighbors RadiusNeighborsRegressor""",
    ),
    "k_means": _make_kind(
        fitted.check_centres, "cluster_centers_", cluster="KMeans MiniBatchKMeans"
    ),
    "descent": LibraryKind(
        _qualify_names(
            {
                "linear_model": """PassiveAggressiveClassifier PassiveAggressiveRegressor
                    Perceptron SGDClassifier SGDRegressor"""
            }
        ),
        _split,
        _build_sgd,
    ),
    "one_hot": _make_kind(fitted.check_one_hot, "categories_", preprocessing="OneHotEncoder"),
    "binarizer": _make_kind(
        fitted.check_labels, "classes_", preprocessing="LabelBinarizer MultiLabelBinarizer"
    ),
    "one_against_rest": _make_kind(
        fitted.check_one_vs_rest, "estimators_", multiclass="OneVsRestClassifier"
    ),
}
CONSTANTS = _qualify_names(
    {
        "feature_selection": """chi2 f_classif f_regression mutual_info_classif
            mutual_info_regression r_regression""",
        "metrics": """accuracy_score average_precision_score balanced_accuracy_score
            brier_score_loss explained_variance_score f1_score fbeta_score log_loss
            matthews_corrcoef max_error mean_absolute_error mean_absolute_percentage_error
            mean_squared_error median_absolute_error precision_score r2_score recall_score
            roc_auc_score root_mean_squared_error""",
        "model_selection": "KFold StratifiedKFold",
    }
)
