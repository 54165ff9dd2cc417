"""Brings a workspace's new commits home, as a bundle that only the user's git will read.

The workspace's own git makes it, in a step that the user does not see. It is as hostile as any
result, so it waits beside the held files.
"""

import os
import shlex
import tempfile
from collections.abc import Callable, Iterator, Sequence
from typing import IO

from econode.exec.display import Display
from econode.exec.folders.baseline import load_baseline, name_bundled_topic
from econode.exec.folders.git.sent_repositories import digest_references
from econode.exec.folders.receiving.held import HeldResults
from econode.exec.folders.workspace_files import WorkspaceFiles
from econode.exec.formats.manifest import ManifestEntry
from econode.exec.formats.messages import STDOUT
from econode.exec.path_names import PathNames
from econode.problem import Problem
from econode.project.filtering import RESULTS_FOLDER
from econode.project.writing import PARTIAL_PREFIX

Write = Callable[[int, bytes], None]
RunUnseen = Callable[[Sequence[str], bytes, Write], int]
"""Runs a command in the workspace on an input, passes its output on, and returns its exit code."""

_BUNDLE_BYTES_MAX = 4 << 30
_ERROR_BYTES_MAX = 300
_SIGNATURES = (b"# v2 git bundle\n", b"# v3 git bundle\n")
"""git would take a file that begins in another way for the address of a repository."""
_NO_COMMITS = 3
_BUNDLE = f"""
cd "$1" && known=$(cat) || exit
ask() {{ printf '%s\\n' "$known" | git "$@" --ignore-missing --all --stdin; }}
new=$(ask rev-list -1) || exit
[ -n "$new" ] || exit {_NO_COMMITS}
ask bundle create -
"""


class Bundler:
    """The caller holds the lock of the workspace's `files`. Methods raise Problem or OSError."""

    def __init__(self, files: WorkspaceFiles, job: str, run: RunUnseen, display: Display) -> None:
        self._files = files
        self._project = files.project
        self._history = files.project.history
        self._job = job
        self._run = run
        self._display = display

    def bring_commits(self, changes: Sequence[ManifestEntry]) -> Iterator[bytes]:
        """Bundle each repository whose references have changed. Yields the paths of new bundles."""
        if not (tips := self._files.read_tips()):
            return
        topic = name_bundled_topic(self._job)
        bundled = self._history.read(topic)
        sent = load_baseline(self._history, self._job).sent
        names = PathNames(os.fsencode(self._project.folder), self._files.find_working_folder())
        for git, digest in digest_references(changes, sent).items():
            if bundled.get(git) == digest:
                continue
            try:
                path = self._download(git, tips.get(git, ()))
            except Problem as problem:
                line = f"the commits in {names.show(git)} cannot come home: {problem.detail}"
                self._display.print_status(line)
                continue
            self._history.put(topic, {git: digest})
            if path:
                self._display.print_status(self._advise(names, git, path))
                yield path

    def _download(self, git: bytes, tips: Sequence[bytes]) -> bytes:
        """The bundle's path; empty if there is no new commit. It replaces the last one."""
        top = os.path.dirname(git)
        argv = "sh", "-c", _BUNDLE, "sh", os.fsdecode(self._project.prefix + top)
        errors = bytearray()
        folder = tempfile.TemporaryDirectory(
            prefix=PARTIAL_PREFIX.encode(), dir=self._project.prefix
        )
        with folder, open(source := folder.name + b"/bundle", "w+b") as file:
            known = b"".join(b"^%b\n" % tip for tip in tips)
            exit_code = self._run(argv, known, lambda *piece: _keep(file, errors, *piece))
            if exit_code == _NO_COMMITS:
                return b""
            file.seek(0)
            if exit_code or file.read(len(_SIGNATURES[0])) not in _SIGNATURES:
                cause = errors.decode(errors="replace").strip() or "no bundle"
                raise Problem("undelivered", f"the partner says: {cause!r}")
            run, name = f"{self._job}-git", os.path.join(top, b"commits.bundle")
            with self._history.lock_folder():
                return HeldResults(self._project).replace_file(run, name, source)

    def _advise(self, names: PathNames, git: bytes, path: bytes) -> str:
        top = names.to_argument(os.path.dirname(git))
        program = "git" if top == "." else f"git -C {shlex.quote(top)}"
        bundle = os.path.relpath(self._project.prefix + path, self._project.prefix + git + b"/..")
        place = f"refs/econode/{self._job}"
        fetch = f"{program} -c fetch.fsckObjects=true fetch --no-tags --no-recurse-submodules"
        return (
            f"new commits are held in {RESULTS_FOLDER}. To fetch them, which merges nothing:"
            f" `{fetch} {shlex.quote(os.fsdecode(bundle))} '+*:{place}/*'`."
            f" To read them: `{program} log -p --glob={place} --not HEAD`"
        )


def _keep(file: IO[bytes], errors: bytearray, stream: int, data: bytes) -> None:
    if stream != STDOUT:
        errors += data[: _ERROR_BYTES_MAX - len(errors)]
    elif file.write(data) and file.tell() > _BUNDLE_BYTES_MAX:
        raise Problem("too-large", f"they have more than {_BUNDLE_BYTES_MAX:,} bytes")
