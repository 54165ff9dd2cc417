"""Runs calls in processes of the buyer's own machine, which cost no credits and need no checks."""

import os
import pickle
import shutil
import subprocess
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import econode
from econode.errors import FunctionFailed
from econode.file_list import decode_with_files
from econode.function_call import locate
from econode.numeric_profile import NUMERIC_PROFILE, list_missing_flags
from econode.pool.calls import Call, Outcome, read_stamp


class OwnWorker:
    """One process, which starts at its first call. `scratch` is a folder for its files."""

    def __init__(self, scratch: Path) -> None:
        self._scratch = scratch
        self._process: subprocess.Popen[bytes] | None = None
        self._lock = threading.Lock()
        self._is_stopped = False

    def run(self, call: Call, make_path: Callable[[str], Path]) -> Outcome:
        """Run a call, and move each file that it returns to `make_path` of its name. Raises
        FunctionFailed if the process dies, a resource runs out, or a shared file has changed."""
        _, arguments = decode_with_files(call.data)
        links = {str(locate(file)): str(path) for file, path in call.paths.items()}
        process = self._start()
        assert process.stdin is not None
        assert process.stdout is not None
        try:
            pickle.dump((str(call.paths[call.program.code]), links, arguments), process.stdin)
            process.stdin.flush()
            body, files = pickle.load(process.stdout)
        except (OSError, EOFError, pickle.UnpicklingError):
            code = self.close()
            how = f"signal {-code}" if code < 0 else f"exit code {code}"
            raise FunctionFailed(
                f"the function ended its process on this machine, by {how}"
            ) from None
        if body is None:
            self.close()
            raise FunctionFailed(f"the function ran out of {files} on this machine")
        for path, stamp in call.stamps.items():  # workers have the content that was shared
            if read_stamp(path) != stamp:
                raise FunctionFailed(f"{path} has changed since it was shared; share it again")
        moved = {each: make_path(Path(each).name) for each in files}
        for source, target in moved.items():
            shutil.move(source, target)
        return Outcome(body, [moved[each] for each in files])

    def stop(self) -> None:
        """From another thread: kill the running call, and start no other."""
        with self._lock:
            self._is_stopped = True
            if self._process is not None:
                self._process.kill()

    def close(self) -> int:
        """End the process, and return its exit code."""
        with self._lock:
            process, self._process = self._process, None
        if process is None:
            return 0
        with suppress(OSError, subprocess.TimeoutExpired):
            process.communicate(timeout=1)
        with suppress(OSError), process:
            process.kill()
        return process.wait()

    def _start(self) -> "subprocess.Popen[bytes]":
        with self._lock:
            if self._is_stopped:
                raise FunctionFailed("the Executor was stopped")
            if self._process is None:
                root = str(Path(econode.__file__).parent.parent)
                begin = (
                    f"import sys; sys.path.append({root!r}); import econode.pool.own_worker as w"
                )
                self._process = subprocess.Popen(
                    [sys.executable, "-P", "-c", f"{begin}; w.main()", str(self._scratch)],
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    env={**os.environ, **({} if list_missing_flags() else NUMERIC_PROFILE)},
                )
            return self._process
