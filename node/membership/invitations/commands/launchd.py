"""Runs a node as a launchd agent, which is a user's service on macOS."""

import os
import plistlib
import re
import time
from collections.abc import Mapping
from pathlib import Path
from subprocess import CompletedProcess
from xml.parsers.expat import ExpatError

from node.commands.common import hint
from node.membership.invitations.commands.service_manager import run_tool, write_private
from node.membership.invitations.commands.service_unit import is_setting, make_command
from node.problem import Problem

_FAILED_EXIT = re.compile(r"last exit code = [1-9]|last terminating signal")
_STILL_LOADED = 5
_UNLOAD_SECONDS_MAX = 60.0
_UNLOAD_POLL_SECONDS = 0.5
_LOCAL_NETWORK = "to reach partners at home, give its Python the permission Local Network"


class LaunchdAgent:
    """A `Service` on macOS."""

    starts_at = "login"
    diagnosis = "econode start"

    def __init__(self, name: str) -> None:
        self.path = Path.home() / "Library" / "LaunchAgents" / f"{name}.plist"
        self._domain = f"gui/{os.getuid()}"
        self._target = f"{self._domain}/{name}"

    def require_manager(self) -> None:
        _run_launchctl("print", self._domain)

    def write(self, home: Path) -> list[str]:
        variables = self._read_variables()
        variables |= {name: value for name, value in os.environ.items() if is_setting(name)}
        write_private(self.path, render_agent(self.path.stem, home, variables))
        return sorted(variables)

    def _read_variables(self) -> dict[str, str]:
        if not self.path.exists():
            return {}
        try:
            return dict(plistlib.loads(self.path.read_bytes()).get("EnvironmentVariables", {}))
        except (ValueError, ExpatError) as error:
            detail = f"{self.path} is damaged: {error}"
            remedy = "remove it: econode down --no-service"
            raise Problem("service-failed", detail, remedy=remedy) from None

    def start(self) -> None:
        self.stop()  # launchd reads the file only when it loads the agent
        _run_launchctl("enable", self._target)
        self._bootstrap()
        hint("it runs only while you are logged in", False)
        hint(_LOCAL_NETWORK, False)

    def _bootstrap(self) -> None:
        """`bootout` returns before the old node has stopped, and until then this fails."""
        words = "bootstrap", self._domain, str(self.path)
        deadline = time.monotonic() + _UNLOAD_SECONDS_MAX
        while (result := run_tool("launchctl", *words)).returncode == _STILL_LOADED:
            if time.monotonic() >= deadline:
                break
            time.sleep(_UNLOAD_POLL_SECONDS)
        _check(words[0], result, "wait until the old node has stopped, and repeat this command")

    def has_failed(self) -> bool:
        state = run_tool("launchctl", "print", self._target)
        return bool(state.returncode or _FAILED_EXIT.search(state.stdout))

    def stop(self) -> None:
        is_loaded = run_tool("launchctl", "print", self._target).returncode == 0
        if is_loaded:
            _run_launchctl("bootout", self._target)

    def remove(self) -> None:
        self.stop()
        self.path.unlink()


def render_agent(label: str, home: Path, variables: Mapping[str, str]) -> bytes:
    """The agent's property list."""
    agent = {
        "Label": label,
        "ProgramArguments": make_command(home),
        "EnvironmentVariables": dict(variables),
        "RunAtLoad": True,
        "KeepAlive": {"SuccessfulExit": False},
        "ExitTimeOut": 40,
        "ProcessType": "Interactive",  # launchd throttles other agents, and peers would time out
    }
    return plistlib.dumps(agent)


def _run_launchctl(*words: str) -> None:
    remedy = "log in at this Mac's screen, and use no sudo; or omit --service"
    _check(words[0], run_tool("launchctl", *words), remedy)


def _check(verb: str, result: CompletedProcess[str], remedy: str) -> None:
    if result.returncode:
        detail = f"`launchctl {verb}` has failed: {' '.join(result.stderr.split())}"
        raise Problem("service-failed", detail, remedy=remedy)
