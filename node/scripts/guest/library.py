"""The standard library and the time zones, compiled into the guest's memory while it is built.
Later nothing of the build's files is there."""

import importlib.machinery
import importlib.util
import io
import marshal
import os
import sys
import types
from collections.abc import Callable, Iterator
from importlib.resources.abc import Traversable, TraversableResources
from typing import Any

ROOT = "/python/"
"""Where componentize-py has the library while it builds."""
LEFT_OUT = frozenset(
    {
        "__pycache__",
        "__phello__",
        "antigravity",
        "curses",
        "ctypes",
        "ensurepip",
        "idlelib",
        "pydoc_data",
        "site-packages",
        "test",
        "tkinter",
        "turtle",
        "turtledemo",
        "venv",
    }
)
"""At the top of the library: what needs a screen, a compiler or an installation."""
FILES: dict[str, bytes] = {}
"""By path below ROOT. A `.py` file is its marshalled code."""
ADJUSTED: dict[str, Callable[[Any], None]] = {}
"""What is done to a module when it has been imported, by its name."""


def store(top: str, only: str = "") -> None:
    """Takes in the folder `top`, or its package `only`."""
    for folder, folders, names in os.walk(os.path.join(top, only)):
        is_top = os.path.normpath(folder) == os.path.normpath(top)
        skipped = LEFT_OUT if is_top else {"__pycache__"}
        folders[:] = [name for name in folders if name not in skipped and "config-" not in name]
        for name in names:
            path = os.path.relpath(os.path.join(folder, name), top)
            is_code = name.endswith(".py")
            if name.removesuffix(".py") not in skipped and (is_code or only):
                with open(os.path.join(folder, name), "rb") as file:
                    data = file.read()
                if is_code:
                    data = marshal.dumps(compile(data, ROOT + path, "exec", dont_inherit=True))
                FILES[path] = data


class Resource(Traversable):
    """A package's data, as `importlib.resources` and so `zoneinfo` read it."""

    def __init__(self, path: str) -> None:
        self._path = path

    @property
    def name(self) -> str:
        return os.path.basename(self._path)

    def is_file(self) -> bool:
        return self._path in FILES

    def is_dir(self) -> bool:
        return any(self.iterdir())

    def iterdir(self) -> Iterator[Resource]:
        start = f"{self._path}/"
        found = (path.removeprefix(start) for path in FILES if path.startswith(start))
        return map(self.joinpath, sorted({path.partition("/")[0] for path in found}))

    def joinpath(self, *names: Any) -> Resource:
        return Resource(os.path.join(self._path, *names))

    def read_bytes(self) -> bytes:
        return self.open("rb").read()

    def read_text(self, encoding: str | None = None, errors: str | None = None) -> str:
        return self.open("r", encoding, errors).read()

    def open(self, mode: str = "r", *given: Any, **named: Any) -> Any:
        if not self.is_file():
            raise FileNotFoundError(2, "No such file or directory", ROOT + self._path)
        data = io.BytesIO(FILES[self._path])
        return data if "b" in mode else io.TextIOWrapper(data, *given, **named)


class Loader(TraversableResources):
    def __init__(self, path: str) -> None:
        self._path = path

    def create_module(self, _spec: importlib.machinery.ModuleSpec) -> None:
        """An ordinary one."""

    def exec_module(self, module: types.ModuleType) -> None:
        # By this function Python leaves the machinery of imports out of tracebacks.
        hidden = sys.modules["_frozen_importlib"]._call_with_frames_removed
        hidden(exec, self.get_code(), module.__dict__)
        if module.__name__ in ADJUSTED:
            ADJUSTED[module.__name__](module)

    def get_code(self, _name: str = "") -> types.CodeType:
        return marshal.loads(FILES[self._path])

    def get_resource_reader(self, _name: str) -> Loader:
        return self

    def files(self) -> Resource:
        return Resource(os.path.dirname(self._path))


class Finder:
    """Finds modules in a folder below ROOT. As a path hook it leaves the order of `sys.path`
    alone: a script's own module hides the library's, as it does elsewhere."""

    def __init__(self, folder: str) -> None:
        if not f"{folder}/".startswith(ROOT):
            raise ImportError(folder)
        self._start = f"{folder}/".removeprefix(ROOT)

    def find_spec(self, name: str, _target: object = None) -> importlib.machinery.ModuleSpec | None:
        stem = self._start + name.rpartition(".")[2]
        for path, inside in ((f"{stem}/__init__.py", [ROOT + stem]), (f"{stem}.py", None)):
            if path in FILES:
                loader: Any = Loader(path)
                return importlib.util.spec_from_file_location(
                    name, ROOT + path, loader=loader, submodule_search_locations=inside
                )
        return None

    def iter_modules(self, prefix: str = "") -> Iterator[tuple[str, bool]]:
        """For `pkgutil`."""
        found = (path.removeprefix(self._start) for path in FILES if path.startswith(self._start))
        for name in sorted({path.partition("/")[0].removesuffix(".py") for path in found}):
            if name != "__init__" and (spec := self.find_spec(name)):
                yield prefix + name, bool(spec.submodule_search_locations)


def install() -> None:
    """From now on every import is served from memory, also within packages that are loaded."""
    zones = importlib.util.find_spec("tzdata")
    assert zones is not None
    assert zones.origin is not None
    store(ROOT)
    store(os.path.dirname(os.path.dirname(zones.origin)), "tzdata")
    sys.path[:] = [ROOT.rstrip("/")]
    sys.path_hooks.insert(0, Finder)
    sys.path_importer_cache.clear()
