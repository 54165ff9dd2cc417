"""The display and the connection of a command that a program has started, and no person."""

import os
from pathlib import Path
from typing import Any

from econode.client.address import NodeAddress
from econode.client.caller import ApiCaller
from econode.client.plain_transport import PlainTransport
from econode.client.transport import BlockingTransport, finish
from econode.exec.describe.option import Interface
from econode.exec.display import Display
from econode.exec.formats.messages import STDERR
from econode.exec.link import explain
from econode.problem import Problem
from econode.text.json_text import make_printable
from econode.text.wording import flag

_PATIENCE_SECONDS = 20.0
"""How long a request waits for a node that restarts. A command that has begun waits for ever."""


class ProgramDisplay(Display):
    """Asks nothing. If it `is_quiet`, standard error gets only the command's own bytes."""

    def __init__(self, interface: Interface, is_quiet: bool) -> None:
        super().__init__(self._print_unless_quiet, interface)
        self._is_quiet = is_quiet

    def _print_unless_quiet(self, line: str) -> None:
        if not self._is_quiet:
            os.write(STDERR, f"{make_printable(line)}\n".encode())

    def reset_terminal(self) -> None:
        if self._is_quiet:
            self._is_mid_line = False
        super().reset_terminal()

    def can_ask(self) -> bool:
        return False

    def note_problem(self, problem: Problem) -> None:
        if problem.type == "not-confirmed":
            problem = problem.reword(remedy=flag("--yes") + " agrees that the partner can read it")
        super().note_problem(problem)

    def report_problem(self, problem: Problem) -> None:
        self.note_problem(problem)

    def announce_detached(self, job: str) -> None:
        """The summary has the id, and follows at once."""


def open_caller(node: dict[str, Any]) -> ApiCaller:
    """Connect to the node that `Connection.describe` has described. Raises Problem."""
    place = NodeAddress(Path(node["home"]), node["url"], node["token"])
    with explain():
        if (place.url or "").lower().startswith("https:"):
            from econode.client.authorities import make_context  # slow to import

            transport = BlockingTransport(make_context(node["ca_file"]))
        else:
            transport = PlainTransport(verify=False)
        caller = ApiCaller(place.find, transport, None, _PATIENCE_SECONDS)
        finish(caller.open())
    return caller
