"""Notes what a call reads of the machine that it runs on: environment variables, paths outside its
folder, programs and the network. The buyer decides whether results may depend on the machine.

This is no wall. It sees what Python's own functions do, and not what compiled libraries open.
"""

import errno
import os
import sys
import tempfile
import threading
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from functools import wraps
from types import FrameType
from typing import Any, NamedTuple

from econode.runtime.function_call import SHARED_FOLDER

NOTES_MAX = 64
VARIABLE, READ, WRITE, OTHER = "variable", "read", "write", "other"
_SYSTEM = ("/proc/", "/sys/", "/dev/", "/usr/lib", "/usr/share/zoneinfo", "/lib", "/etc/localtime/")
_READ_BY_LIBRARIES = ("/usr/share/", "/usr/local/share/", "/etc/", "/opt/rocm")
_WRITES = os.O_WRONLY | os.O_RDWR
_CHANGES = {"os.remove": 1, "os.rename": 2, "os.truncate": 1, "os.mkdir": 1, "os.chmod": 1}
"""Audit events, each with the number of its paths."""
_OTHERS = {
    **dict.fromkeys(("socket.__new__", "socket.getaddrinfo"), "the network"),
    **dict.fromkeys(("subprocess.Popen", "os.system"), "another program"),
}
_LISTS = ("os.listdir", "os.scandir")
_TEMPORARY = ("tempfile.mkstemp", "tempfile.mkdtemp")
_EVENTS = frozenset({"open", "sqlite3.connect", *_LISTS, *_TEMPORARY, *_CHANGES, *_OTHERS})
_UNWATCHED = frozenset({"linecache", "tokenize", "inspect", "zoneinfo", "gettext", "zipimport"})
_PASSING = frozenset({"os", "posixpath", "pathlib", "getpass", "collections", "_collections_abc"})
"""They read a variable only on behalf of their caller."""

_ROOT = os.path.dirname(os.path.dirname(__file__)) + "/"
_stat, _access = os.stat, os.access


class Home(NamedTuple):
    """The buyer's machine. The working folder is `mirror` joined with the program's folder, so that
    a relative path has its twin there. No call may change the `protected` files."""

    mirror: str
    protected: Collection[str]
    is_own: Callable[[str], bool]


class Surroundings:
    """`notes` outlast a call, since a module may keep what it has read."""

    def __init__(self) -> None:
        self.notes: dict[tuple[str, str], None] = {}
        self._folder = self._temporary = ""
        self._home: Home | None = None
        self._own: Collection[str] = ()
        self._packages: tuple[str, ...] = ()
        self._made: set[str] = set()
        self._busy = threading.local()

    @contextmanager
    def watch(self, own: Collection[str], home: Home | None) -> Iterator[None]:
        """`own` names the buyer's modules."""
        if not self._temporary:
            self._install()
            self._packages = () if home else tuple(f"{each}/" for each in sys.path if each)
        self._folder, self._own, self._home = os.getcwd() + "/", own, home
        self.notes = dict.fromkeys(list(self.notes)[: NOTES_MAX // 2])
        try:
            yield
        finally:
            self._folder = ""

    def _install(self) -> None:
        self._temporary, environ = tempfile.gettempdir() + "/", type(os.environ)
        sys.addaudithook(self._audit)
        os.stat, os.access = (self._wrap(x, self._on_lookup) for x in (_stat, _access))
        for able in (os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks):
            able.add(os.stat)
        for name in ("__getitem__", "__iter__"):
            setattr(environ, name, self._wrap(getattr(environ, name), self._on_variable))

    def _wrap(self, function: Callable[..., Any], look: Callable[..., None]) -> Any:
        @wraps(function)
        def watched(*args: Any, **options: Any) -> Any:
            if args and options.get("dir_fd") is None:
                self._look(look, *args)
            return function(*args, **options)

        return watched

    def _audit(self, event: str, args: tuple[Any, ...]) -> None:
        if event in _EVENTS:
            self._look(self._on_event, event, args)

    def _look(self, look: Callable[..., None], *args: Any) -> None:
        if self._folder and not getattr(self._busy, "is_set", False):
            self._busy.is_set = True
            try:
                look(*args)
            finally:
                self._busy.is_set = False

    def _note(self, kind: str, name: str) -> None:
        if len(self.notes) < NOTES_MAX:
            self.notes[kind, name] = None

    def _is_own(self, frame: FrameType | None) -> bool:
        name = frame and frame.f_globals.get("__name__")
        return name == "__main__" or name in self._own

    def _on_variable(self, _: object, name: str | bytes = "*") -> None:
        if self._is_own(_find_caller(_PASSING)) and isinstance(name, str | bytes):
            self._note(VARIABLE, os.fsdecode(name))

    def _on_lookup(self, path: Any, *_: object) -> None:
        self._on_path(path, READ)

    def _on_event(self, event: str, args: tuple[Any, ...]) -> None:
        if event in _TEMPORARY:
            self._made.add(os.path.basename(os.fsdecode(args[0])))
        elif event in _OTHERS:
            is_lookup, is_pair = event.endswith("info"), event.endswith("new__") and args[1] == 1
            if is_lookup or (not is_pair and self._is_own(_find_caller(sys.stdlib_module_names))):
                self._note(OTHER, _OTHERS[event])
        elif event in _CHANGES:
            has_paths = event == "os.truncate" or args[-1] in (-1, None)  # else a folder's number
            for path in args[: _CHANGES[event]] if has_paths else ():
                self._on_path(path, WRITE)
            if has_paths and event in ("os.remove", "os.rename"):
                self._keep_link(os.path.abspath(os.fsdecode(args[0])))
        elif event == "open" and args[2] & _WRITES:
            if not args[2] & (os.O_TRUNC | os.O_EXCL):
                self._on_path(args[0], READ)
            self._on_path(args[0], WRITE)
        else:
            self._on_path("." if args[0] is None else args[0], READ, is_listed=event in _LISTS)

    def _keep_link(self, path: str) -> None:
        """Moving or removing a link of `_on_relative` would seem to work, and miss the file."""
        twin = self._home and path.removeprefix(self._home.mirror)
        if twin and os.path.islink(path) and os.readlink(path) == twin:
            told = "a call can move or remove a file of yours only by its absolute path"
            raise PermissionError(errno.EACCES, told, twin)

    def _on_path(self, given: Any, kind: str, *, is_listed: bool = False) -> None:
        if not isinstance(given, str | bytes | os.PathLike) or "\0" in (text := os.fsdecode(given)):
            return
        path, home = os.path.abspath(text), self._home
        if home and kind == WRITE and os.path.realpath(path) in home.protected:
            raise PermissionError(errno.EACCES, "a shared file is read-only", text)
        if f"{path}/".startswith((self._folder + SHARED_FOLDER, *_SYSTEM, *self._packages, _ROOT)):
            return
        caller = _find_caller(sys.stdlib_module_names, _is_unwatched)
        if caller is None or _is_host(caller):
            if home and path.endswith((".py", ".pyc")) and _is_importing() and home.is_own(path):
                self._note(READ, path)
        elif f"{path}/".startswith(f"{home.mirror}/" if home else self._folder) or text[:2] == "..":
            needed = os.path.dirname(path) if kind == WRITE else path
            if is_listed or not os.path.lexists(needed):
                self._on_relative(needed, is_listed)
        elif self._is_outside(path, self._is_own(caller)):
            self._note(kind, path)

    def _is_outside(self, path: str, is_direct: bool) -> bool:
        """False for temporary files, and for those that libraries read for themselves."""
        if f"{path}/" == self._temporary or not self._made.isdisjoint(path.split("/")):
            return False
        if "-packages/" in path or (self._home and not is_direct and not self._home.is_own(path)):
            return False
        hidden = os.path.expanduser("~/.")
        return is_direct or not path.startswith((hidden, *_READ_BY_LIBRARIES))

    def _on_relative(self, path: str, is_listed: bool) -> None:
        """On the buyer's machine, link what the program's folder has at that place."""
        if self._home is None:
            self._note(READ, os.path.relpath(path, self._folder))
            return
        mirror, links = self._home.mirror, list[str]()
        if not os.path.exists(twin := path.removeprefix(mirror) or "/"):
            if len(self.notes) < NOTES_MAX // 2:  # a cached result holds only while it is absent
                self._note(READ, os.path.relpath(path, self._folder))
            return
        self._note(READ, twin)
        while not os.path.lexists(path):
            links, path = [path], os.path.dirname(path)
        with suppress(OSError):  # the function's own attempt then says why
            for link in links or [os.path.join(path, name) for name in os.listdir(twin)]:
                if link.startswith(mirror) and not os.path.lexists(link):
                    os.symlink(link.removeprefix(mirror), link)


def _name_package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def _is_unwatched(frame: FrameType) -> bool:
    """Imports, tracebacks and the spelling of paths read no data."""
    code = frame.f_code
    is_import = code.co_filename.startswith("<frozen importlib") or "/metadata/" in code.co_filename
    is_spelling = code.co_name in ("resolve", "realpath", "which") or "rmtree" in code.co_name
    return is_import or is_spelling or _name_package(frame) in _UNWATCHED


def _is_host(frame: FrameType) -> bool:
    """Whether it is of the process's first `__main__`: the sandbox's loader of packages."""
    return _name_package(frame) == "__main__" and "/node/native/" in frame.f_code.co_filename


def _is_importing() -> bool:
    caller = _find_caller(())
    return caller is not None and caller.f_code.co_name == "get_data"


def _find_caller(
    passing: Collection[str], is_void: Callable[[FrameType], bool] = lambda _: False
) -> FrameType | None:
    """The nearest frame outside this module and the `passing` packages; None after a void one."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and (frame.f_globals is globals() or _name_package(frame) in passing):
        if is_void(frame):
            return None
        frame = frame.f_back
    return frame


SURROUNDINGS = Surroundings()
