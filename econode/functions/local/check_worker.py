"""A worker process on the buyer's machine that runs a call again, to check a seller's result.

A call is one run of a function that the buyer submitted to an Executor, and sellers run calls in a
sandbox. This process imitates that sandbox: it has the sellers' settings for numeric libraries, a
folder of its own, and only the part of the buyer's state that is sent to sellers. Its requests and
replies are like those of `own_worker.py`.
"""

import gc
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import lru_cache, partial
from pathlib import Path
from typing import Any, NamedTuple

from econode.functions.calls import CallContext
from econode.functions.capture.offer_listing import Listed
from econode.functions.local.redirected_writes import Redirection
from econode.functions.local.skewed_clocks import skew_clocks
from econode.functions.local.worker_loop import Reply, serve
from econode.machine.folder_layout import DesiredFiles, FileRange, FolderLayout
from econode.machine.folder_watch import Overflow
from econode.runtime.function_call import SHARED_FOLDER, Function
from econode.runtime.sandbox import SANDBOX
from econode.runtime.surroundings import SURROUNDINGS
from econode.runtime.working_folder import Stamp

_FUNCTIONS_MAX = 16
_REUSED_FOLDER_ENTRIES_MIN = 200


class CheckRequest(NamedTuple):
    """A request to run a call again in `folder`.

    `links` maps each shared file's path in a sandbox to its path on this machine. `listed` has
    the files of the program's folder, or is None if they are those of the last check. Only the
    files in `sent` get their real content. No call may change the `protected` files. With
    `skew_at_s`, the call waits until that Unix time, and the clocks are skewed from then on.
    """

    code: str
    arguments: bytes
    links: Mapping[str, str]
    protected: Collection[str]
    listed: Listed | None
    sent: Collection[str]
    context: CallContext
    folder: Path
    skew_at_s: float = 0


@lru_cache(_FUNCTIONS_MAX)
def _load(path: str) -> Function:
    return Function(Path(path).read_bytes())


class _Checker:
    def __init__(self) -> None:
        self._redirection = Redirection()
        self._listed = Listed({})
        self._layout: FolderLayout | None = None

    def answer(self, check: CheckRequest) -> Reply:
        sys.path[:] = check.context.path
        os.environ.clear()
        os.environ.update(check.context.variables)
        if check.skew_at_s:  # the dates of files cannot be skewed
            time.sleep(max(0.0, check.skew_at_s - time.time()))
            skew_clocks()
        self._listed = check.listed or self._listed
        self._lay_out(check)
        self._link_shared(check)
        SURROUNDINGS.protected = check.protected
        self._redirection.begin(check.context.folder, str(check.folder))
        try:
            body, files = _load(check.code).call(check.arguments)
        finally:
            self._redirection.end()
        return "done", b"".join(body), [check.folder / file for file in files]

    def _lay_out(self, check: CheckRequest) -> None:
        listing = self._listed.entries
        paths = {name: Path(check.context.folder, name) for name in check.sent if name in listing}
        contents = {name: FileRange(path, 0, listing[name].size) for name, path in paths.items()}
        wanted = DesiredFiles(listing, contents, self._listed.executables)
        if self._layout is not None:
            with suppress(OSError, Overflow):  # then the folder is made anew
                self._layout.apply(wanted)
                return
        with suppress(OSError):  # without inotify, each check gets a new folder
            if len(listing) >= _REUSED_FOLDER_ENTRIES_MIN:
                self._make_folder(check.folder, wanted, is_reused=True)
                return
        self._make_folder(check.folder, wanted, is_reused=False)

    def _make_folder(self, folder: Path, wanted: DesiredFiles, *, is_reused: bool) -> None:
        if self._layout is not None:
            self._layout.close()
        shutil.rmtree(folder, ignore_errors=True)  # the last call's files have been moved by now
        folder.mkdir(parents=True)
        layout = FolderLayout(folder, watched=is_reused)
        self._layout = layout if is_reused else None
        SANDBOX.list_touched = partial(_list_touched, layout) if is_reused else None
        layout.apply(wanted)

    def _link_shared(self, check: CheckRequest) -> None:
        tempfile.tempdir = str(check.folder.parent)  # the Executor removes it
        os.chdir(check.folder)
        shutil.rmtree(SHARED_FOLDER, ignore_errors=True)
        for link, target in check.links.items():
            Path(link).parent.mkdir(parents=True, exist_ok=True)
            Path(link).symlink_to(target)


def _list_touched(layout: FolderLayout) -> Mapping[str, Stamp | None]:
    try:
        return layout.list_touched()
    except Overflow:  # nothing reads the events during a check
        return layout.list_all()


def work(channel: Any) -> None:
    """Answer the requests on a `multiprocessing` connection until the pool ends the process."""
    gc.freeze()  # the imported modules stay, so collections and the exit need not walk them
    serve(channel, _Checker().answer)
