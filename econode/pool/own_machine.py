"""Runs calls in processes of the buyer's own machine, which cost no credits and need no checks."""

import os
import pickle
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import econode
from econode.errors import FunctionFailed
from econode.formats.file_list import decode_with_files
from econode.machine.numeric_profile import NUMERIC_PROFILE, list_missing_flags
from econode.pool.calls import Call, Context, Outcome
from econode.runtime.function_call import locate
from econode.runtime.output import Event

EXIT_SECONDS_MAX = 30.0
"""A process has so long for its threads and exit handlers."""


class _Process(NamedTuple):
    child: "subprocess.Popen[bytes]"
    requests: Any
    replies: Any


class OwnWorker:
    """One process, which starts at its first call. `scratch` is a folder for its files; `listen`
    gets the calls' output as it comes."""

    def __init__(self, scratch: Path, listen: Callable[[Event], None] = lambda _: None) -> None:
        self._scratch, self._listen = scratch.resolve(), listen
        self._process: _Process | None = None
        self._context: Context | None = None
        self._mirror = self._scratch
        self._profile = {} if list_missing_flags() else dict(NUMERIC_PROFILE)
        self._lock = threading.Lock()
        self._is_stopped = self._has_dropped = False
        self._call: Call | None = None
        self._needless_s: float | None = None

    def run(
        self,
        call: Call,
        make_path: Callable[[str], Path],
        listen: Callable[[Event], None] | None = None,
    ) -> Outcome:
        """Run a call, and move each file that it returns to `make_path` of its name. Raises
        FunctionFailed if the process dies, a resource runs out, or a shared file has changed."""
        with self._lock:
            self._call, self._needless_s, self._has_dropped = call, None, False
        try:
            return self._run(call, make_path, listen or self._listen)
        finally:
            with self._lock:
                self._call = None
            if self._has_dropped:
                self.close()

    def drop_needless(self, after_s: float) -> None:
        """From another thread: kill a run whose call has had another result for so long."""
        with self._lock:
            if self._call and self._call.future.done() and self._process:
                self._needless_s = self._needless_s or time.monotonic()
                if time.monotonic() >= self._needless_s + after_s:
                    self._has_dropped = True
                    self._process.child.kill()

    def _run(
        self, call: Call, make_path: Callable[[str], Path], listen: Callable[[Event], None]
    ) -> Outcome:
        process = self._start()
        folder = Path(f"{self._mirror}{call.context.folder}")
        request = self._make_request(call, folder)
        try:
            pickle.dump(request, process.requests)
            process.requests.flush()
            while (reply := pickle.load(process.replies))[0] not in ("done", "short"):
                listen(reply)
        except (OSError, EOFError, pickle.UnpicklingError):
            code = self.close()
            how = f"signal {-code}" if code < 0 else f"exit code {code}"
            raise FunctionFailed(
                f"the function ended its process on this machine, by {how}"
            ) from None
        except BaseException:  # the next call would read this one's reply
            process.child.kill()
            self.close()
            raise
        if reply[0] == "short":
            self.close()
            raise FunctionFailed(f"the function ran out of {reply[1]} on this machine")
        for copy in call.copies.values():
            if not copy.is_whole():
                raise FunctionFailed(f"a call has changed its read-only copy of {copy.original}")
        _, body, files, left = reply
        moved = {each: make_path(each.name) for each in files}
        for source, target in moved.items():
            shutil.move(source, target)
        names = {
            x: x.relative_to(folder if x.is_relative_to(folder) else self._mirror) for x in left
        }
        return Outcome(body, [moved[each] for each in files], left={str(names[x]): x for x in left})

    def _make_request(self, call: Call, folder: Path) -> tuple[Any, ...]:
        named, arguments = decode_with_files(call.data)
        paths = {**call.paths, **{file: copy.get() for file, copy in call.copies.items()}}
        links = {str(locate(file)): str(paths[file]) for file in named[2:]}
        protected = {*links.values(), *(str(copy.original) for copy in call.copies.values())}
        context, changes = call.context, None
        if context is not self._context:
            self._context, changes = context, (context.path, {**context.variables, **self._profile})
        code = str(paths[call.program.code])
        return code, links, arguments, str(self._mirror), str(folder), protected, changes

    def stop(self) -> None:
        """From another thread: kill the running call, and start no other."""
        with self._lock:
            self._is_stopped = True
            if self._process is not None:
                self._process.child.kill()

    def close(self) -> int:
        """Have the process end as Python does, and return its exit code."""
        if (process := self._process) is None:
            return 0
        with suppress(OSError):  # a forked child of the program may hold the pipe open
            pickle.dump(None, process.requests)
        with suppress(OSError):
            process.requests.close()
        process.replies.close()
        with suppress(subprocess.TimeoutExpired):
            process.child.wait(EXIT_SECONDS_MAX)
        with self._lock:
            self._process = self._context = None
        process.child.kill()
        return process.child.wait()

    def _start(self) -> _Process:
        with self._lock:
            if self._is_stopped:
                raise FunctionFailed("the Executor was stopped")
            if self._process is None:
                root = str(Path(econode.__file__).parent.parent)
                begin = (
                    f"import sys; sys.path.append({root!r}); import econode.pool.own_worker as w"
                )
                (incoming, requests), (replies, outgoing) = os.pipe(), os.pipe()
                pipes = os.fdopen(requests, "wb"), os.fdopen(replies, "rb")
                with open(incoming, "rb"), open(outgoing, "wb"):
                    child = subprocess.Popen(
                        [
                            sys.executable,
                            "-P",
                            "-c",
                            f"{begin}; w.main()",
                            f"{incoming}",
                            f"{outgoing}",
                        ],
                        stdin=subprocess.DEVNULL,
                        pass_fds=(incoming, outgoing),
                        env={**os.environ, **self._profile},
                    )
                self._process = _Process(child, *pipes)
                self._mirror = self._scratch / os.urandom(8).hex()
            return self._process
