"""Copies libraries' global settings, such as pandas' options, from the buyer's program to workers.

A buyer's program uses an `Executor` to run function calls in worker processes, on its own machine
or on sellers' machines. The settings are sent with each call, so that the call gives the same
result everywhere. `_LIBRARIES` has one row for each supported library.

A library's settings are read only if the program has imported it. Each library's settings are
pickled separately, and a worker unpickles them only if it has imported that library too.
"""

import importlib
import locale
import pickle
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any, NamedTuple

Values = dict[str, Any]
LibrarySettings = tuple[tuple[str, bytes], ...]
"""Pairs of a library's module name and its pickled settings. The pickle is empty if the settings
could not be pickled."""

_LOCALE_PARTS = ("LC_COLLATE", "LC_MONETARY", "LC_NUMERIC", "LC_TIME")


class _Accessors(NamedTuple):
    """A pair of functions: one reads a library's settings from its module, and one writes them."""

    read: Callable[[Any], Values]
    write: Callable[[Any, Values], object]


def _make_function_accessors(getter: str, setter: str) -> _Accessors:
    """Describe a library whose module has a getter function and a setter function for its settings.

    Only changed settings are written, because writing a deprecated setting always warns.
    """

    def read(module: Any) -> Values:
        return dict(getattr(module, getter)())

    def write(module: Any, settings: Values) -> None:
        getattr(module, setter)(**_list_changes(read(module), settings))

    return _Accessors(read, write)


def _list_changes(current: Values, settings: Values) -> Values:
    """Return the entries of `settings` that differ from the library's `current` settings. Settings
    that this version of the library does not have are skipped."""
    known = (name for name in settings if name in current)
    return {name: settings[name] for name in known if not _is_equal(current[name], settings[name])}


def _make_attribute_accessors(*names: str) -> _Accessors:
    return _Accessors(
        lambda module: {name: getattr(module, name) for name in names},
        lambda module, settings: vars(module).update(settings),
    )


def _is_equal(one: Any, other: Any) -> bool:
    with suppress(ValueError):  # settings that hold arrays have no single truth value
        return bool(one == other)
    return False


def _dump(values: Values) -> bytes:
    import cloudpickle

    with suppress(Exception):  # a setting may hold a user's function that cannot be pickled
        return bytes(cloudpickle.dumps(values))
    return b""


def _read_numpy(numpy: Any) -> Values:
    return {"errors": numpy.geterr(), "printing": numpy.get_printoptions()}


def _write_numpy(numpy: Any, settings: Values) -> None:
    numpy.seterr(**settings["errors"])
    numpy.set_printoptions(**settings["printing"])


def _flatten(options: Values, prefix: str = "") -> Iterator[tuple[str, Any]]:
    for name, value in options.items():
        if type(value) is dict:
            yield from _flatten(value, f"{prefix}{name}.")
        else:
            yield prefix + name, value


def _read_pandas(pandas: Any) -> Values:
    """Read pandas' options directly, since `get_option` would warn of each deprecated one."""
    return dict(_flatten(pandas.options.d))


def _write_pandas(pandas: Any, settings: Values) -> None:
    for name, value in _list_changes(_read_pandas(pandas), settings).items():
        pandas.set_option(name, value)


def _read_matplotlib(matplotlib: Any) -> Values:
    """Read matplotlib's settings, except the backend, which may need a screen or a notebook."""
    return {name: value for name, value in dict.items(matplotlib.rcParams) if "backend" not in name}


def _write_matplotlib(matplotlib: Any, settings: Values) -> None:
    matplotlib.rcParams.update(_list_changes(_read_matplotlib(matplotlib), settings))


def _read_locale(_: Any) -> Values:
    return {part: locale.setlocale(getattr(locale, part)) for part in _LOCALE_PARTS}


def _write_locale(_: Any, settings: Values) -> None:
    """Set the locale. Raises locale.Error on a machine that lacks it."""
    for part, name in settings.items():
        locale.setlocale(getattr(locale, part), name)


def _write_polars(polars: Any, settings: Values) -> None:
    polars.Config.load(settings["saved"])


_LIBRARIES = {
    "csv": _Accessors(
        lambda csv: {"limit": csv.field_size_limit()},
        lambda csv, settings: csv.field_size_limit(settings["limit"]),
    ),
    "locale": _Accessors(_read_locale, _write_locale),
    "matplotlib": _Accessors(_read_matplotlib, _write_matplotlib),
    "mpmath": _Accessors(
        lambda mpmath: {"bits": mpmath.mp.prec},
        lambda mpmath, settings: setattr(mpmath.mp, "prec", settings["bits"]),
    ),
    "numpy": _Accessors(_read_numpy, _write_numpy),
    "pandas": _Accessors(_read_pandas, _write_pandas),
    "PIL.Image": _make_attribute_accessors("MAX_IMAGE_PIXELS"),
    "PIL.ImageFile": _make_attribute_accessors("LOAD_TRUNCATED_IMAGES"),
    "polars": _Accessors(lambda polars: {"saved": polars.Config.save()}, _write_polars),
    "sklearn": _make_function_accessors("get_config", "set_config"),
    "xarray": _make_function_accessors("get_options", "set_options"),
}
_pickle_cache: dict[str, tuple[Values, bytes]] = {}
"""Each library's last settings with their pickle: comparing is much faster than pickling."""


def read_chosen() -> LibrarySettings:
    """Read the settings of the libraries that this process has imported."""
    settings = []
    for name, library in _LIBRARIES.items():
        # The library is not (fully) imported, or a user's module has its name.
        with suppress(AttributeError):
            values = library.read(sys.modules.get(name))
            if name not in _pickle_cache or not _is_equal(_pickle_cache[name][0], values):
                _pickle_cache[name] = values, _dump(values)
            _, pickled = _pickle_cache[name]
            settings.append((name, pickled))
    return tuple(settings)


def apply_chosen(settings: Iterable[tuple[str, bytes]]) -> None:
    """Put settings in force for the libraries that this process has imported."""
    for name, pickled in settings:
        if pickled and (name.partition(".")[0] in sys.modules or name in sys.stdlib_module_names):
            module = importlib.import_module(name)
            with suppress(TypeError):  # the worker's version of the library may have other settings
                _LIBRARIES[name].write(module, pickle.loads(pickled))
