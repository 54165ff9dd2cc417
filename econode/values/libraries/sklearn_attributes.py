"""Validates the names, options and contents of an untrusted scikit-learn estimator's attributes.

The estimator is a result from a seller, who may have chosen any attribute. That is dangerous
because an estimator calls its attributes' methods, and treats some options as file paths or as
names of methods.
"""

import re
from collections.abc import Callable
from importlib import import_module
from types import FunctionType
from typing import Any

from econode.values.libraries.kind import expect_integer, require
from econode.values.tree import Unchecked, expect

_JOBS_MAX = 64
"""The limit on `n_jobs`, since some estimators start that many processes to predict."""
_RESPONSE_METHODS = ("auto", "decision_function", "predict", "predict_log_proba", "predict_proba")
METRICS = (
    *("braycurtis", "canberra", "chebyshev", "cityblock", "correlation", "cosine", "euclidean"),
    *("hamming", "haversine", "jaccard", "l1", "l2", "manhattan", "minkowski", "nan_euclidean"),
    *("sqeuclidean", "precomputed"),
)
"""The allowed metrics. Other metrics take arrays as options, and index them without bounds
checks."""
_ALLOWED_MODULES = (
    "sklearn.",
    "scipy.sparse.",
    "scipy.stats._distn_infrastructure",
    "numpy.random.",
)


def _one_of(*choices: str | None) -> Callable[[Any], bool]:
    return lambda option: isinstance(option, str | None) and option in choices


def _are_response_methods(option: Any) -> bool:
    names = option if type(option) in (list, tuple) else [option]
    return all(map(_one_of(*_RESPONSE_METHODS, None), names))


def _is_safe_pre_dispatch(option: Any) -> bool:
    """Whether `pre_dispatch` is an integer, "all", "n_jobs", or a multiple such as "2*n_jobs"."""
    return type(option) is int or bool(re.fullmatch(r"all|(\d{1,3} ?\* ?)?n_jobs", option))


def _is_vocabulary(columns: Any) -> bool:
    """Whether a vocabulary's numbers are in range, since they become a sparse matrix's indices."""
    return type(columns) is dict and all(
        expect_integer(column, 0) < len(columns) for column in columns.values()
    )


_OPTION_VALIDATORS: dict[str, Callable[[Any], bool]] = {
    # These options could make an estimator read or write files, or import a module.
    "memory": _one_of(None),
    "input": _one_of("content"),
    "encoding": _one_of("ascii", "cp1252", "latin-1", "latin1", "utf-16", "utf-8", "utf8"),
    # The values of these options are used as names of attributes, or are evaluated.
    "importance_getter": _one_of("auto", "coef_", "feature_importances_"),
    "stack_method": _are_response_methods,
    "stack_method_": _are_response_methods,
    "chain_method_": _are_response_methods,
    "response_method": _are_response_methods,
    "_response_method": _are_response_methods,
    "pre_dispatch": _is_safe_pre_dispatch,
    "verbose_feature_names_out": lambda value: type(value) is bool,
    # These options could pass an `out` array to a function, or start any number of processes.
    "kw_args": _one_of(None),
    "inv_kw_args": _one_of(None),
    "n_jobs": lambda value: value is None or expect_integer(value, -_JOBS_MAX) <= _JOBS_MAX,
    # These options reach compiled code. A warm start would fit new data with arrays of the old
    # sizes.
    "warm_start": lambda value: value is False,
    "metric": _one_of(*METRICS),
    "metric_params": lambda value: value is None or (type(value) is dict and not value),
    "interaction_only": lambda value: type(value) is bool,
    "n_features": lambda value: expect_integer(value, 1) < 1 << 31,
    "n_features_in_": lambda value: expect_integer(value, 0) == value,
    "vocabulary_": _is_vocabulary,
}
"""For each dangerous attribute, by name: a function that says whether its value is safe."""


def check_name(cls: type, name: Any) -> None:
    """Refuse an instance attribute that would hide an attribute of the class, such as an SVM's
    type.

    Two cases are allowed: a property, which an instance cannot hide, and a boolean of the class,
    which is just the default of an option.
    """
    is_free = not hasattr(cls, expect(name, str)) or isinstance(getattr(cls, name), property | bool)
    require(is_free and "__" not in name, f"an attribute that the class lacks, got {name!r}")


def check_option(name: str, option: Any) -> None:
    """Refuse an unsafe value of an attribute, or of a nested parameter such as `step__memory`."""
    is_safe = _OPTION_VALIDATORS.get(name.rpartition("__")[2])
    require(is_safe is None or is_safe(option), f"a safe value for {name}")


def check_contents(part: Any) -> None:
    """Refuse anything but data, listed functions and scikit-learn's objects within an attribute.

    A data frame, for example, has a method `transform`, which calls the method that its argument
    names. In a pipeline, an attacker's earlier step would supply that argument.
    """
    if part is None or isinstance(part, int | float | str | bytes | range):
        return
    numpy = import_module("numpy")
    cls = type(part)
    if cls in (list, tuple, set, frozenset):
        inner = part
    elif cls is dict:
        inner = (*part, *part.values())
    elif cls is slice:
        inner = (part.start, part.stop, part.step)
    elif cls is Unchecked:
        inner = (part.value,)
    elif isinstance(part, numpy.ndarray | numpy.generic) or _is_index(cls):
        is_numbers = isinstance(part.dtype, numpy.dtype) and not part.dtype.hasobject
        inner = () if is_numbers else numpy.asarray(part).ravel().tolist()
    else:
        require(_may_hold(part), f"data or an estimator, got {cls.__name__}")
        inner = ()
    for item in inner:
        check_contents(item)


def _is_index(cls: type) -> bool:
    return cls.__module__.startswith("pandas") and cls.__name__ == "Index"


def _may_hold(part: Any) -> bool:
    """Whether an estimator may hold this object.

    Objects of these types were checked when they were built, and only listed functions and classes
    can be decoded.
    """
    numpy = import_module("numpy")
    cls = type(part)
    if cls.__module__.startswith(_ALLOWED_MODULES):
        return True
    if isinstance(part, numpy.dtype | import_module("sklearn.base").BaseEstimator):
        return True
    return isinstance(part, (type, FunctionType, type(numpy.mean), numpy.ufunc))
