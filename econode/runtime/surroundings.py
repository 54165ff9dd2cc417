"""Records what a call uses of the machine that it runs on: environment variables, files, programs
and the network.

Each record is a note, a pair of a kind and a name. From the notes the buyer decides whether a
result may depend on the machine. The code runs in sellers' sandboxes, and on the buyer's machine
("home"). It is no security boundary: it sees what Python's own functions do, and not what compiled
libraries open. `failures.py` covers those in a sandbox.

A call is one run of a buyer's function. Offered files are those that the user lets sellers read.
Carried packages are the user's own packages that were sent along with their data files.
"""

import errno
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from functools import wraps
from types import FrameType
from typing import Any, NamedTuple

from econode.runtime.commands import parse_command
from econode.runtime.failures import FAILURES, START, Failure
from econode.runtime.function_call import SHARED_FOLDER
from econode.runtime.output import OUTPUT
from econode.runtime.sandbox import SANDBOX

NOTES_MAX = 64
VARIABLE = "variable"
READ = "read"
LISTED = "listed"
WRITE = "write"
PROGRAM, FAILED, FOLDER, OTHER = "program", "failed", "folder", "other"
"""The kinds of notes. Three occur in a sandbox only: `PROGRAM` is a program that the sandbox lacks,
`FAILED` a program that failed there, and `FOLDER` a missing output folder that the sandbox has
created, because the buyer's working folder probably has it."""
_SYSTEM_PATHS = (
    "/proc/",
    "/sys/",
    "/dev/",
    "/usr/lib",
    "/usr/share/zoneinfo",
    "/lib",
    "/etc/localtime/",
)
_READ_BY_LIBRARIES = ("/usr/share/", "/usr/local/share/", "/etc/", "/opt/rocm")
_WRITE_FLAGS = os.O_WRONLY | os.O_RDWR
_CHANGE_EVENTS = {"os.remove": 1, "os.rename": 2, "os.truncate": 1, "os.chmod": 1, "os.rmdir": 1}
"""Audit events that change files, each with its number of path arguments."""
_ATTRIBUTE_EVENTS = ("os.chmod", "os.utime")
_NETWORK_EVENTS = ("socket.__new__", "socket.getaddrinfo", "socket.connect", "socket.sendto")
_UNIX_FAMILY = 1
_NO_DIR_FD = (-1, None)
"""The values of an audit event's last argument if the function got no `dir_fd`."""
_COMMAND_EVENTS = ("subprocess.Popen", "os.system")
_LIST_EVENTS = ("os.listdir", "os.scandir")
_TEMPFILE_EVENTS = ("tempfile.mkstemp", "tempfile.mkdtemp")
_EVENTS = frozenset(
    {
        "open",
        "sqlite3.connect",
        "os.mkdir",
        *_LIST_EVENTS,
        *_TEMPFILE_EVENTS,
        *_CHANGE_EVENTS,
        *_NETWORK_EVENTS,
        *_COMMAND_EVENTS,
    }
    | {*_ATTRIBUTE_EVENTS}
)
_UNWATCHED = frozenset({"linecache", "tokenize", "inspect", "zoneinfo", "gettext", "zipimport"})
_PASS_THROUGH_MODULES = frozenset(
    {"os", "posixpath", "pathlib", "getpass", "collections", "_collections_abc"}
)
"""Modules that read an environment variable only on behalf of their caller."""
_PREPARING = ("resolve", "realpath", "which", "makedirs", "mkdir")
"""Paths that these functions look up are not noted, since the functions only prepare a path."""
_USUAL_EXIT_CODES = (0, 1)
"""Exit codes that do not count as failures: grep, diff and test exit with 1 to say "no"."""

_ROOT = os.path.dirname(os.path.dirname(__file__)) + "/"
_stat = os.stat
_access = os.access
_which = shutil.which
_system = os.system


class LocalPathRules(NamedTuple):
    """Predicates on paths, which are available only when a call runs on the buyer's machine.

    `is_own` says whether a path is one of the user's files, `is_offered` whether sellers may read
    it, and `is_replaceable` whether they may replace it.
    """

    is_own: Callable[[str], bool]
    is_offered: Callable[[str], bool]
    is_replaceable: Callable[[str], bool]


class Surroundings:
    """Watches calls through an audit hook and wrapped functions of `os` and `shutil`.

    `notes` outlast a call, since a module may keep what it has read. Paths within the call's folder
    are relative to that folder.
    """

    def __init__(self) -> None:
        self.notes: dict[tuple[str, str], None] = {}
        self.touched: set[str] = set()
        """On the buyer's machine: files that the call used, and that are offered or new."""
        self.wrote: set[str] = set()
        """On the buyer's machine: the files that the call has written, or looked for and made."""
        self.created: set[str] = set()
        """On the buyer's machine: the absolute paths at which the call has made new files."""
        self.protected: Collection[str] = ()
        """On the buyer's machine: the files shared between calls, which no call may change."""
        self.carried: Collection[str] = ()
        """The folders that the carried packages have on the buyer's machine."""
        self.mirror = ""
        """In a sandbox: the folder with the carried packages, mirroring the buyer's root."""
        self._folder = self._temp_folder = ""
        self._is_loading = False
        self._home: LocalPathRules | None = None
        self._own_modules: Collection[str] = ()
        self._packages: tuple[str, ...] = ()
        self._temporary_names: set[str] = set()
        self._written: set[str] = set()
        self._absent: set[str] = set()
        self._began_ns = 0
        self._thread_state = threading.local()

    @contextmanager
    def watch(self, own: Collection[str], home: LocalPathRules | None = None) -> Iterator[None]:
        """Take notes during the block.

        `own` names the buyer's modules; `home` is None in a sandbox.
        """
        if not self._temp_folder:
            self._install()
            self._packages = () if home else tuple(f"{entry}/" for entry in sys.path if entry)
        self._own_modules = own
        self._home = home
        self._began_ns = time.time_ns()
        self.notes = dict.fromkeys(list(self.notes)[: NOTES_MAX // 2])
        self.touched = set()
        self.wrote = set()
        self._written = set()
        self._absent = set()
        self.created = set()
        self._folder = folder = os.path.join(os.getcwd(), "")
        try:
            yield
        finally:
            self._folder = ""
            outside = (path for path in list(self._written) if not path.startswith(folder))
            if any(map(os.path.isfile, outside)):
                self._note(OTHER, "files that it leaves in the temporary folder")
            # Note the paths that the call looked for and did not find. A cached result of the call
            # is valid only while they stay absent.
            for path in sorted(self._absent):
                if os.path.lexists(path):
                    self.wrote.add(path.removeprefix(folder))
                else:
                    self._note(READ, path.removeprefix(folder))

    @contextmanager
    def skip_imports(self) -> Iterator[None]:
        """During the block, take no notes on code that runs while a module is imported.

        A spawned worker imports the program's modules again, but their top-level code has already
        had its effect in the program. A forked worker would not run that code at all.
        """
        self._is_loading = True
        try:
            yield
        finally:
            self._is_loading = False

    def forget(self, names: Collection[str]) -> None:
        """Drop the notes on these paths."""
        self.notes = {(kind, name): None for kind, name in self.notes if name not in names}

    def list_failures(self, folder: str) -> list[Failure]:
        """List the failures of the last call in a sandbox, with the paths that the buyer knows."""
        failures = []
        for kind, name in FAILURES.list_all(folder):
            if self.mirror and name.startswith(f"{self.mirror}/"):
                name = name.removeprefix(self.mirror)
            elif name.startswith(self._temp_folder):
                continue
            if "__pycache__" in name:
                continue
            failures.append((kind, name))
            if kind in (READ, WRITE):
                self._note(kind, name)
        return failures

    def has_written(self, path: str) -> bool:
        """Whether the last call has made or changed the file at this absolute path."""
        with suppress(OSError):
            return path in self._written or _stat(path).st_ctime_ns >= self._began_ns
        return False

    def _install(self) -> None:
        self._temp_folder = tempfile.gettempdir() + "/"
        environ = type(os.environ)
        sys.addaudithook(self._audit)
        os.stat = self._wrap(_stat, self._on_lookup)
        os.access = self._wrap(_access, self._on_lookup)
        for supported in (os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks):
            supported.add(os.stat)
        for name in ("__getitem__", "__iter__"):
            setattr(environ, name, self._wrap(getattr(environ, name), self._on_variable))
        shutil.which = self._wrap(_which, self._on_program)
        os.path.expanduser = self._wrap(os.path.expanduser, self._on_home_folder)
        self._watch_starts()
        self._watch_exit_codes()

    def _watch_starts(self) -> None:
        popen: Any = subprocess.Popen
        execute = popen._execute_child

        def watched_execute(process: Any, *args: Any, **options: Any) -> None:
            process._is_starting = True
            try:
                execute(process, *args, **options)
            except OSError as error:
                self._look(self._on_failed_start, process.args, error)
                raise
            process._is_starting = False

        popen._execute_child = watched_execute

    def _watch_exit_codes(self) -> None:
        popen: Any = subprocess.Popen
        handle_status = popen._handle_exitstatus

        def watched_handle_status(process: Any, *args: Any, **options: Any) -> None:
            handle_status(process, *args, **options)
            if not getattr(process, "_is_starting", False):
                self._look(self._on_exit, process.args, process.returncode)

        @wraps(_system)
        def system(command: Any) -> int:
            status = _system(command)
            exit_code, signal_bits = divmod(status, 256)
            self._look(self._on_exit, command, -1 if signal_bits else exit_code)
            return status

        popen._handle_exitstatus = watched_handle_status
        os.system = system

    def _wrap(self, function: Callable[..., Any], handler: Callable[..., None]) -> Any:
        @wraps(function)
        def watched(*args: Any, **options: Any) -> Any:
            if args and options.get("dir_fd") is None:
                self._look(handler, *args)
            return function(*args, **options)

        return watched

    def _audit(self, event: str, args: tuple[Any, ...]) -> None:
        if event in _EVENTS:
            self._look(self._on_event, event, args)

    def _look(self, handler: Callable[..., None], *args: Any) -> None:
        """Call `handler` if a call is being watched, and this thread is in no handler already."""
        if self._folder and not getattr(self._thread_state, "is_in_handler", False):
            self._thread_state.is_in_handler = True
            try:
                if not (self._is_loading and _is_during_import("")):
                    handler(*args)
            finally:
                self._thread_state.is_in_handler = False

    def _note(self, kind: str, name: str) -> None:
        self._thread_state.has_noted = True
        if len(self.notes) < NOTES_MAX:
            self.notes[kind, name] = None

    def _is_own_frame(self, frame: FrameType | None) -> bool:
        name = frame and frame.f_globals.get("__name__")
        return name in ("__main__", "__mp_main__") or name in self._own_modules

    def _on_variable(self, _: object, name: str | bytes = "*") -> None:
        if self._is_own_frame(_find_caller(_PASS_THROUGH_MODULES)) and isinstance(
            name, str | bytes
        ):
            self._note(VARIABLE, os.fsdecode(name))

    def _on_home_folder(self, path: Any) -> None:
        """Note a path such as `~/out.csv` that a library expands, since a sandbox's home folder is
        temporary. Hidden names there are the libraries' own."""
        text = str(path)
        is_visible = text.startswith("~/") and not text.startswith("~/.")
        if self._home is None and is_visible and not _is_during_import():
            self._note(OTHER, "your home folder")

    def _on_failed_start(self, command: Any, error: OSError) -> None:
        program = command if isinstance(command, str | bytes | os.PathLike) else command[0]
        name = os.fsdecode(program)
        if error.filename is None and program is command:
            # The fork failed; the command may be a shell's line.
            name = name.partition(" ")[0]
        if not _is_during_import():
            FAILURES.add(START, "python3" if name == sys.executable else name)

    def _on_lookup(self, path: Any, *_: object) -> None:
        self._on_path(path, READ)

    def _on_program(self, name: Any, *_: object) -> None:
        if self._home is None and not _is_during_import() and not _which(name):
            self._note(PROGRAM, os.fsdecode(name))

    def _on_exit(self, command: Any, code: int) -> None:
        if self._home is None and code not in _USUAL_EXIT_CODES and not _is_during_import():
            program = command if isinstance(command, str | bytes | os.PathLike) else command[0]
            self._note(FAILED, os.fsdecode(program)[:80])

    def _on_command(self, arguments: list[Any], folder: Any = None) -> None:
        if _is_during_import():
            return
        if self._home is None:
            OUTPUT.capture_subprocesses()
        else:
            OUTPUT.wait_until_shown()
        names = parse_command(arguments)
        folder = os.fsdecode(folder or "")
        for name in names.programs:
            self._on_program(name)
        for name in names.variables:
            self._note(VARIABLE, name)
        for path in names.listed:
            self._on_path(os.path.join(folder, path), LISTED)
        for path in (os.path.join(folder, word) for word in names.paths if word != sys.executable):
            self._on_path(path, LISTED if os.path.isdir(path) else READ)

    def _on_attributes(self, event: str, args: tuple[Any, ...]) -> None:
        """Note that the buyer's code changes a file's mode or times, which do not travel.

        Copies by `shutil` make such changes too, but seldom rely on them, and are not noted.
        """
        is_direct = self._is_own_frame(_find_caller(_PASS_THROUGH_MODULES))
        is_touch = event == "os.utime" and args[1:3] == (None, None)
        if self._home is None and is_direct and not is_touch:
            self._note(OTHER, "the modes or times of files")

    def _on_event(self, event: str, args: tuple[Any, ...]) -> None:
        if event in _ATTRIBUTE_EVENTS:
            self._on_attributes(event, args)
        if event in _TEMPFILE_EVENTS:
            self._temporary_names.add(os.path.basename(os.fsdecode(args[0])))
        elif event in _NETWORK_EVENTS:
            if self._needs_network(event, args):
                self._note(OTHER, "the network")
        elif event == "subprocess.Popen":
            self._on_command(arguments=args[1], folder=args[2])
        elif event == "os.system":
            self._on_command(["sh", "-c", args[0]])
        elif event == "os.mkdir":
            if args[-1] in _NO_DIR_FD and not os.path.isdir(args[0]):
                self._on_path(args[0], WRITE)
        elif event in _CHANGE_EVENTS:
            # Paths that are relative to a folder's descriptor are not noted.
            has_paths = event == "os.truncate" or args[-1] in _NO_DIR_FD
            for path in args[: _CHANGE_EVENTS[event]] if has_paths else ():
                self._on_path(path, READ)
                self._on_path(path, WRITE)
        elif event == "open":
            self._on_open(args[0], flags=args[2])
        elif event not in _ATTRIBUTE_EVENTS:
            self._on_path(
                "." if args[0] is None else args[0], LISTED if event in _LIST_EVENTS else READ
            )

    def _needs_network(self, event: str, args: tuple[Any, ...]) -> bool:
        proxy = "127.0.0.1", SANDBOX.proxy_port
        if event == "socket.getaddrinfo":
            return not SANDBOX.proxy_port or args[:2] != proxy
        if SANDBOX.is_container:  # sockets work there, but lead nowhere else
            return event != "socket.__new__" and type(args[1]) is tuple and args[1] != proxy
        is_internet = event == "socket.__new__" and args[1] != _UNIX_FAMILY
        return is_internet and self._is_own_frame(_find_caller(sys.stdlib_module_names))

    def _on_open(self, raw_path: Any, flags: int) -> None:
        if not isinstance(raw_path, str | bytes | os.PathLike):
            return
        self._thread_state.has_noted = False
        path = os.path.abspath(os.fsdecode(raw_path))
        if flags & _WRITE_FLAGS and os.path.isdir(path):
            return  # `tempfile` names the folder first, and then opens a file in it
        is_in_project = self._home is not None and path.startswith(self._folder)
        if is_in_project and flags & (os.O_TRUNC | os.O_EXCL) and not os.path.lexists(path):
            self.created.add(path)
        if flags & os.O_TRUNC and self._home is not None and self._home.is_replaceable(path):
            self._written.add(path)  # a seller may replace this file, too
        if not flags & (os.O_TRUNC | os.O_EXCL):
            self._on_path(raw_path, READ)
        if flags & _WRITE_FLAGS:
            self._on_path(raw_path, WRITE)
        if self._thread_state.has_noted:
            FAILURES.read_reports()  # so that many missing files do not fill the pipe
        elif not path.startswith(self._folder):
            FAILURES.ignore_path(path)

    def _on_path(self, raw_path: Any, kind: str) -> None:
        if not isinstance(raw_path, str | bytes | os.PathLike):
            return
        text = os.fsdecode(raw_path)
        if "\0" in text:
            return
        path = os.path.abspath(text)
        home = self._home
        if kind == WRITE and self.protected and os.path.realpath(path) in self.protected:
            raise PermissionError(errno.EACCES, "a shared file is read-only", text)
        skipped = (self._folder + SHARED_FOLDER, *_SYSTEM_PATHS, *self._packages, _ROOT)
        if f"{path}/".startswith(skipped) or path in self.protected:
            return
        caller = _find_caller(sys.stdlib_module_names, _is_unwatched)
        is_inside = f"{path}/".startswith(self._folder)
        if caller is not None and self._handle_carried_path(path, kind):
            return
        if kind == WRITE and caller is None and is_inside:
            self._written.add(path)
        elif caller is None or _is_host(caller):
            if home and self._is_unsent_module(path) and _is_loader_reading() and home.is_own(path):
                self._note(READ, path)
        elif home is None and (is_inside or text.startswith("..")):
            self._on_sandbox_path(path, kind)
        elif not self._is_user_data(path, self._is_own_frame(caller)):
            return
        elif home is not None and is_inside:
            self._on_home_path(home, path, kind)
        else:
            self._note(kind, path)
            is_temporary = home is None and path.startswith(self._temp_folder)
            if kind == WRITE and is_temporary and self._is_own_frame(caller):
                self._written.add(path)

    def _handle_carried_path(self, path: str, kind: str) -> bool:
        """Handle a path that belongs to a carried package, or lies next to one in the mirror
        folder.

        In a sandbox, writes to the mirror are noted, and so are uses of files that were not sent.
        Returns whether the path needs no further handling.
        """
        is_mirrored = bool(self.mirror) and path.startswith(f"{self.mirror}/")
        original = path.removeprefix(self.mirror) if is_mirrored else path
        is_carried = any(f"{original}/".startswith(f"{folder}/") for folder in self.carried)
        if is_mirrored and (kind == WRITE or not (is_carried and os.path.lexists(path))):
            self._note(kind, original)
        return is_mirrored or (is_carried and kind != WRITE and self._home is not None)

    def _is_unsent_module(self, path: str) -> bool:
        """Whether `path` is the file of a Python module that is not sent to sellers with the
        call."""
        parts = [part for part in path.split("/") if not part.startswith("__")]
        name = parts[-1].partition(".")[0]
        is_sent = any(name == module.rpartition(".")[2] for module in self._own_modules)
        is_sent |= any(path.startswith(f"{folder}/") for folder in self.carried)
        return path.endswith((".py", ".pyc")) and not is_sent

    def _is_user_data(self, path: str, is_direct: bool) -> bool:
        """Whether a path holds the user's data: not a temporary file, or one of a library's own."""
        is_temporary = f"{path}/" == self._temp_folder and self._temp_folder != self._folder
        if is_temporary or not self._temporary_names.isdisjoint(path.split("/")):
            return False
        if "-packages/" in path or (self._home and not is_direct and not self._home.is_own(path)):
            return False
        hidden = os.path.expanduser("~/.")
        return is_direct or not path.startswith((hidden, *_READ_BY_LIBRARIES))

    def _on_sandbox_path(self, path: str, kind: str) -> None:
        """Note a path that the call misses in the sandbox, and that the buyer's folder may have."""
        name = os.path.relpath(path, self._folder)
        parent = os.path.dirname(path)
        if kind == LISTED or (kind == READ and not os.path.lexists(path)):
            self._note(kind, name)
        elif kind == WRITE and name.startswith("../"):
            self._note(WRITE, name)
        elif kind == WRITE and not os.path.lexists(parent):
            self._note(FOLDER, os.path.dirname(name))
            with suppress(OSError):  # the function's own attempt then says why
                os.makedirs(parent)

    def _on_home_path(self, home: LocalPathRules, path: str, kind: str) -> None:
        """Note a path that the call uses in the buyer's folder, and that a seller would lack."""
        name = os.path.relpath(path, self._folder)
        exists = os.path.lexists(path)
        is_new = path in self._written or (os.path.isfile(path) and self.has_written(path))
        if kind == WRITE:
            self._written.add(path)
            self.wrote.add(name)
        if not exists and kind != WRITE:
            self._absent.add(path)
        elif is_new or not exists or (kind != WRITE and home.is_offered(path)):
            self.touched.add(name)
        else:
            self._note(kind, name)


def _get_package_name(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def _is_unwatched(frame: FrameType) -> bool:
    """Whether a frame only imports, formats a traceback or resolves paths, and so reads no data."""
    code = frame.f_code
    is_import = code.co_filename.startswith("<frozen importlib") or "/metadata/" in code.co_filename
    is_preparing = code.co_name in _PREPARING or "rmtree" in code.co_name
    return is_import or is_preparing or _get_package_name(frame) in _UNWATCHED


def _is_host(frame: FrameType) -> bool:
    """Whether a frame belongs to the script that starts the sandbox and loads its packages."""
    return _get_package_name(frame) == "__main__" and "/node/native/" in frame.f_code.co_filename


def _is_loader_reading() -> bool:
    caller = _find_caller(())
    return caller is not None and caller.f_code.co_name == "get_data"


def _is_during_import(folder: str = "packages/") -> bool:
    """Whether the current code runs as part of importing a module whose path contains `folder`.
    Some libraries run programs on import to learn about their machine; that is not noted."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        if frame.f_code.co_name == "<module>" and folder in frame.f_code.co_filename:
            return True
        if frame.f_globals.get("__name__") in (
            "econode.runtime.job",
            "econode.functions.local.own_worker",
        ):
            return False
        frame = frame.f_back
    return False


def _find_caller(
    skipped: Collection[str], should_abort: Callable[[FrameType], bool] = lambda _: False
) -> FrameType | None:
    """The nearest frame outside this module and the `skipped` packages.

    Returns None if `should_abort` is true for a frame on the way.
    """
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and (
        frame.f_globals is globals() or _get_package_name(frame) in skipped
    ):
        if should_abort(frame):
            return None
        frame = frame.f_back
    return frame


SURROUNDINGS = Surroundings()
