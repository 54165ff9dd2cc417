"""Finds the wheels that a seller's indexes lack, before a build, so that the buyer sends copies."""

import tempfile
from collections.abc import Sequence
from contextlib import suppress
from math import inf
from pathlib import Path

import trio

from econode.agents.calling import RunFailed
from econode.errors import Error
from econode.machine.environments import Lock, Package, list_torch_options
from econode.machine.platforms import Glibc
from econode.project.locking import list_unresolved
from node.sandbox.packages import anonymous_index, wheels
from node.sandbox.packages.environments import Environments
from node.sandbox.packages.uv_process import ToolFailed, run_uv

ANSWERS_MAX = 4_096
_FRESH_SECONDS = 600.0
_SURVEY_SECONDS = 20.0
"""A buyer waits this long at most. After that, only the build finds the lacking wheels."""


class IndexSurvey:
    """Asks the indexes for one buyer at a time, since nobody pays for it. Downloads no wheel."""

    def __init__(self, cache: Environments) -> None:
        self._cache = cache
        self._turn = trio.Lock()
        self._answers: dict[str, tuple[float, bool]] = {}
        """By a wheel's name in the cache: the time to ask again, and whether it is lacking."""

    async def list_lacking(self, lock: Lock, glibc: Glibc, with_credentials: bool) -> set[str]:
        """The packages that are known to be lacking. A build reports an index that fails."""
        keys = {
            package: wheels.compute_cache_key(package, lock.python, with_credentials)
            for package in lock.packages
            if not list_torch_options(package.name, package.version)  # these have a further index
        }
        lacking = set()
        unknown = []
        for package, key in keys.items():
            if self._cache.locate_part(key).exists():
                continue
            retry_at_s, is_lacking = self._answers.get(key, (-inf, False))
            if retry_at_s < trio.current_time():
                unknown.append(package)
            elif is_lacking:
                lacking.add(package.name)
        if not unknown:
            return lacking
        with trio.move_on_after(_SURVEY_SECONDS), suppress(RunFailed, Error, OSError):
            async with self._turn:
                lacking |= await self._ask_all(unknown, lock.python, glibc, with_credentials)
            for package in unknown:
                self._remember(keys[package], package.name in lacking)
        return lacking

    def _remember(self, key: str, is_lacking: bool) -> None:
        self._answers[key] = (trio.current_time() + _FRESH_SECONDS, is_lacking)
        if len(self._answers) > ANSWERS_MAX:
            del self._answers[next(iter(self._answers))]

    async def _ask_all(
        self, packages: Sequence[Package], python: str, glibc: Glibc, with_credentials: bool
    ) -> set[str]:
        pins = {package.name: f"{package.name}=={package.version}" for package in packages}
        with tempfile.TemporaryDirectory(prefix="econode-survey-") as name:
            folder = Path(name)
            command, variables = wheels.make_command(
                "compile", python, glibc, with_credentials, folder
            )
            if with_credentials:
                return set(await self._ask(command, variables, pins, folder))
            # The default index comes first, since each lacking package costs a run of uv.
            for source in reversed(anonymous_index.list_sources()):
                options = [option for option in source.list_options() if option not in command]
                try:
                    if anonymous_index.has_credentials(source.url):
                        raise wheels.PrivateMirror
                    pins = await self._ask([*command, *options], variables, pins, folder)
                except wheels.PrivateMirror:
                    if source.is_default:
                        raise
        return set(pins)

    async def _ask(
        self, command: list[str], variables: dict[str, str], pins: dict[str, str], folder: Path
    ) -> dict[str, str]:
        """Return the `pins` that `command` cannot resolve."""
        remaining = dict(pins)
        lacking = {}
        command = [*command, str(folder / "pins.txt")]
        check = trio.lowlevel.checkpoint
        while remaining:
            (folder / "pins.txt").write_text("\n".join(remaining.values()))
            try:
                await run_uv(command, variables, folder, check, self._cache.priority)
                break
            except ToolFailed as failure:
                if wheels.needs_login(failure):
                    raise wheels.PrivateMirror from None
                names = list_unresolved(failure.detail, remaining)
                if not names:
                    raise
                for name in names:
                    lacking[name] = remaining.pop(name)
        return lacking
