"""Encodes and safely rebuilds scipy's results, splines and frozen distributions.

They may be part of a function's result from an untrusted machine, so they are not unpickled, but
rebuilt from validated parts.
"""

from importlib import import_module
from typing import Any

from econode.values.libraries.kind import (
    LibraryKind,
    build_attribute_dict,
    build_from_attributes,
    build_named_tuple,
    expect_array,
    expect_integer,
    qualify_names,
    require,
    split_named_tuple,
)
from econode.values.tree import Unchecked, expect

_DICTS = {
    "scipy.optimize": "OptimizeResult RootResults",
    "scipy.integrate._bvp": "BVPResult",
    "scipy.integrate._ivp.ivp": "OdeResult",
}
_TUPLES = {
    "scipy.integrate._quadrature": "QMCQuadResult",
    "scipy.stats._binned_statistic": """BinnedStatisticResult BinnedStatistic2dResult
        BinnedStatisticddResult""",
    "scipy.stats._common": "ConfidenceInterval",
    "scipy.stats._crosstab": "CrosstabResult",
    "scipy.stats._hypotests": "Epps_Singleton_2sampResult",
    "scipy.stats._mannwhitneyu": "MannwhitneyuResult",
    "scipy.stats._morestats": """AndersonResult Anderson_ksampResult AnsariResult BartlettResult
        FlignerResult LeveneResult Mean MedianTestResult ShapiroResult Std_dev Variance
        WilcoxonResult""",
    "scipy.stats._stats_mstats_common": "SiegelslopesResult TheilslopesResult",
    "scipy.stats._stats_py": """BrunnerMunzelResult ConfidenceInterval CumfreqResult DescribeResult
        F_onewayResult FriedmanchisquareResult KruskalResult KstestResult KurtosistestResult
        LinregressResult ModeResult NormaltestResult PearsonRResult Power_divergenceResult
        RanksumsResult RelfreqResult SigmaclipResult SignificanceResult SkewtestResult TtestResult
        Ttest_indResult""",
    "scipy.stats.contingency": "Chi2ContingencyResult",
}
_PLAIN = {
    "scipy.integrate": "OdeSolution",
    "scipy.integrate._ivp.base": "ConstantDenseOutput",
    "scipy.integrate._ivp.bdf": "BdfDenseOutput",
    "scipy.integrate._ivp.lsoda": "LsodaDenseOutput",
    "scipy.integrate._ivp.radau": "RadauDenseOutput",
    "scipy.integrate._ivp.rk": "Dop853DenseOutput RkDenseOutput",
    "scipy.stats._binomtest": "BinomTestResult",
    "scipy.stats._hypotests": """BarnardExactResult BoschlooExactResult CramerVonMisesResult
        SomersDResult TukeyHSDResult""",
    "scipy.stats._odds_ratio": "OddsRatioResult",
    "scipy.stats._page_trend_test": "PageTrendTestResult",
    "scipy.stats._relative_risk": "RelativeRiskResult",
    "scipy.stats._resampling": """BootstrapResult MonteCarloTestResult PermutationTestResult
        PowerResult""",
    "scipy.stats._stats_py": "AlexanderGovernResult QuantileTestResult",
}
"""Classes that are rebuilt from their attributes.

Their methods are pure Python, and only compute.
"""
_DISTRIBUTIONS = frozenset(
    {"bernoulli", "beta", "binom", "cauchy", "chi2", "expon", "f", "gamma", "geom", "laplace"}
    | {"logistic", "lognorm", "loguniform", "nbinom", "norm", "pareto", "poisson", "randint"}
    | {"reciprocal", "t", "triang", "truncnorm", "uniform", "weibull_min"}
)


def _split_dict(result: Any) -> tuple[Any, ...]:
    items = dict(result)
    if "execution_time" in items:
        items["execution_time"] = Unchecked(items["execution_time"])
    return (items,)


def _drop_array_module(attributes: dict[str, Any]) -> dict[str, Any]:
    """Some results keep the module of their arrays in `_xp`, which cannot be sent."""
    return {name: None if name == "_xp" else part for name, part in attributes.items()}


def _restore_array_module(result: Any, attributes: Any) -> Any:
    if "_xp" in attributes:
        find_module = import_module("scipy._lib._array_api").array_namespace
        vars(result)["_xp"] = find_module(import_module("numpy").empty(0))
    return result


def _split_tuple(result: Any) -> tuple[Any, ...]:
    items, attributes = split_named_tuple(result)
    return items, _drop_array_module(attributes)


def _build_tuple(cls: type, items: Any, attributes: Any) -> Any:
    return _restore_array_module(build_named_tuple(cls, items, attributes), attributes)


def _split_object(result: Any) -> tuple[Any, ...]:
    return (_drop_array_module(vars(result)),)


def _build_object(cls: type, attributes: Any) -> Any:
    return _restore_array_module(build_from_attributes(cls, attributes), attributes)


def _build_inverse_hessian(cls: type, steps: Any, changes: Any) -> Any:
    expect_array(changes, "f", expect_array(steps, "f", (None, None)).shape)
    # An array without columns takes no bytes, so it could claim any number of rows.
    require(steps.shape[1], "at least one variable")
    with import_module("numpy").errstate(all="ignore"):
        return cls(steps, changes)


def _build_piecewise(cls: Any, coefficients: Any, breaks: Any, extrapolate: Any, axis: int) -> Any:
    """Rebuild a piecewise polynomial.

    The base class `PPoly` is used to check the shapes. The constructors of its subclasses are
    avoided, because they would fit the polynomial again.
    """
    checked = import_module("scipy.interpolate").PPoly(
        expect_array(coefficients, "fc"), expect_array(breaks, "f"), expect(extrapolate, bool, str)
    )
    axis = expect_integer(axis, 0, coefficients.ndim - 2)
    return cls.construct_fast(checked.c, checked.x, checked.extrapolate, axis)


def _build_spline(
    cls: type, knots: Any, coefficients: Any, degree: int, extrapolate: Any, axis: int
) -> Any:
    axis = expect_integer(axis, 0)
    in_order = import_module("numpy").moveaxis(expect_array(coefficients, "fc"), 0, axis)
    knots = expect_array(knots, "f").copy()
    return cls(knots, in_order, expect_integer(degree, 0), expect(extrapolate, bool, str), axis)


def _split_distribution(frozen: Any) -> tuple[Any, ...]:
    standard: Any = getattr(import_module("scipy.stats"), frozen.dist.name, None)
    require(type(frozen.dist) is type(standard), "one of scipy's distributions")
    require(frozen.random_state is standard.random_state, "no generator of its own")
    return frozen.dist.name, frozen.args, dict(frozen.kwds)


def _build_distribution(cls: type, name: str, arguments: Any, keywords: Any) -> Any:
    require(name in _DISTRIBUTIONS, f"a listed distribution, got {name!r}")
    for number in (*expect(arguments, tuple), *expect(keywords, dict).values()):
        expect(number, int, float, import_module("numpy").number)
    return expect(getattr(import_module("scipy.stats"), name)(*arguments, **keywords), cls)


KINDS = {
    "scipy_dict": LibraryKind(qualify_names(_DICTS), _split_dict, build_attribute_dict),
    "scipy_tuple": LibraryKind(qualify_names(_TUPLES), _split_tuple, _build_tuple),
    "scipy_object": LibraryKind(qualify_names(_PLAIN), _split_object, _build_object),
    "inverse_hessian": LibraryKind(
        qualify_names({"scipy.optimize": "LbfgsInvHessProduct"}),
        lambda value: (value.sk, value.yk),
        _build_inverse_hessian,
    ),
    "piecewise": LibraryKind(
        qualify_names(
            {
                "scipy.interpolate": """Akima1DInterpolator CubicHermiteSpline CubicSpline
                    PchipInterpolator PPoly"""
            }
        ),
        lambda value: (value.c, value.x, value.extrapolate, value.axis),
        _build_piecewise,
    ),
    "spline": LibraryKind(
        qualify_names({"scipy.interpolate": "BSpline"}),
        lambda value: (value.t, value.c, value.k, value.extrapolate, value.axis),
        _build_spline,
    ),
    "distribution": LibraryKind(
        qualify_names(
            {"scipy.stats._distn_infrastructure": "rv_continuous_frozen rv_discrete_frozen"}
        ),
        _split_distribution,
        _build_distribution,
    ),
}
