"""Describes the packages that a command needs, for a seller's platform."""

import os
import re
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext

from econode.errors import Error
from econode.exec.describe.options import Options
from econode.exec.display import Display
from econode.exec.environments.captured import Captured
from econode.exec.environments.capturing import capture
from econode.exec.environments.conda.program_packages import add_linker
from econode.exec.folders.scope import ExtraKind, Scope
from econode.exec.folders.sending.consent import FolderConsent
from econode.problem import Problem
from econode.project.target import TargetPlatform
from econode.text.wording import Text, flag

_NOTICE_SECONDS = 2.0


class CommandPackages:
    """The user's environment, and `tools` from conda-forge. Methods raise Problem or OSError."""

    def __init__(self, options: Options, display: Display) -> None:
        self._options = options
        self._say = display.print_status_once
        self.tools = tuple(options.tools)
        """Those of `--with`, and the programs that the user has agreed to bring."""

    def list_tool_names(self) -> set[str]:
        return {re.split("[=<> ]", spec)[0] for spec in self.tools}

    def add_tools(self, specs: Iterable[str]) -> None:
        """All further sellers get these too, so that their results are alike."""
        names = self.list_tool_names()
        self.tools += tuple(spec for spec in specs if spec not in names)

    def capture(
        self, scope: Scope, target: TargetPlatform, warn: Callable[[Text], None] = lambda _: None
    ) -> Captured:
        if self._options.image:  # the image is the whole environment
            return Captured(b"", {})
        with self._announce_if_slow("listing your packages, once"):
            return capture(
                os.fsdecode(scope.working_folder),
                os.environ | self._options.owners_variables,
                self._options.argv[0],
                warn,
                [os.fsdecode(path) for path in (scope.root, *scope.list_outside_includes())],
                target,
                self._options.argv[1:],
            )

    def capture_widest(self, consent: FolderConsent, peer: str, target: TargetPlatform) -> Captured:
        """The environment for a seller, with the project's widest root.

        A probe sends this before any question, so outside folders count only once agreed to.
        """
        roots = [extra for extra in consent.proposed if extra.kind is ExtraKind.ROOT]
        agreed = consent.find_scope([peer]).extras
        return self.capture(consent.make_scope([*roots, *agreed]), target)

    def describe_tools(self, target: TargetPlatform) -> bytes:
        with self._announce_if_slow("asking conda-forge") if self.tools else nullcontext():
            return solve_tools(self.tools, target)

    @contextmanager
    def _announce_if_slow(self, activity: str) -> Iterator[None]:
        notice = threading.Timer(_NOTICE_SECONDS, self._say, [activity])
        notice.start()
        try:
            yield
        finally:
            notice.cancel()


def solve_tools(tools: Sequence[str], target: TargetPlatform) -> bytes:
    """The description of these packages of conda-forge; empty for none. Raises Problem."""
    if not tools:
        return b""
    from econode.exec.environments.conda.conda_solving import describe_tools

    try:
        return describe_tools(add_linker(tools), target)
    except Error as error:
        raise Problem(error.type, error.detail, where=flag("--with"), remedy=error.remedy) from None
