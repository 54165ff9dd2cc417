"""Decides for each seller whether a command runs in this machine's system, or in the seller's."""

import json
import os
import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from econode.exec.describe.options import Options
from econode.exec.display import Display
from econode.exec.environments.choosing import ChosenEnvironment, choose, find_program
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.formats.messages import Done
from econode.exec.formats.revisions import REVISION_OF_OWN_FOLDERS
from econode.exec.link import SellerLink
from econode.exec.place.system_answers import BASE, OWN_SETTINGS, read_answers, record_answer
from econode.exec.place.vetting import Objection, explain_whole_system
from econode.exec.system.own_packages import ToolLibrary, find_libraries
from econode.machine.platforms import MACHINE
from econode.project.filtering import is_environment
from econode.schemas.commands import CommandBid
from econode.text.wording import Text, flag

if TYPE_CHECKING:
    from econode.exec.system.installations import Installations
    from econode.exec.system.parts import SystemFolder


@dataclass
class SystemUse:
    """The system at one seller. It goes with its `installations` once nothing is open."""

    bid: CommandBid
    name: str
    whole_copy_reason: str
    """Why the whole copy must go before the start; empty if files can travel as they are read."""
    answers: dict[bytes, bool]
    found: "Installations"
    """All installations of this machine that the job might use."""
    has_own_settings: bool
    is_watched: bool
    """Whether the seller ends a run that opens a setting which has stayed."""
    installations: list["SystemFolder"] = field(default_factory=list)
    programs: set[bytes] = field(default_factory=set)
    """The real paths of the command's program and of its Python."""

    def list_unasked(self) -> list[bytes]:
        """The installations that stay only because nobody could be asked."""
        parts = self.found.list_parts()
        return [x.top for x in parts if x.name not in self.answers and not x.kind.is_of_tool]

    def list_open(self) -> list[bytes]:
        """The paths that the user has not agreed to yet."""
        paths = [BASE, *(part.name for part in self.installations)]
        paths += [OWN_SETTINGS] if self.has_own_settings else []
        return [path for path in paths if not self.answers.get(path)]


class SystemChoice(NamedTuple):
    """Without a `use`, the seller's own system runs the command.

    With `is_advised`, a failure there gets the advice to use this machine's system.
    """

    use: SystemUse | None = None
    is_advised: bool = False


class SystemChooser:
    """Methods raise Problem or OSError.

    Only `--system` by the owner, or a yes to the question, closes what is open in a `SystemUse`.
    """

    def __init__(self, options: Options, display: Display, consent: FolderConsent) -> None:
        self._options = options
        self._consent = consent
        self._root = consent.widest_root
        self._display = display
        self._variables = os.environ | options.owners_variables
        self.may_ask = not (self._options.is_confirmed or self._consent.token)
        self.may_ask = self.may_ask and self._display.can_ask()
        self.is_typed = self._options.system is True and not self._consent.token

    @cached_property
    def installations(self) -> "Installations":
        from econode.exec.system.installations import Installations  # most commands need none

        return Installations(self._variables, self._root, self.libraries)

    @cached_property
    def libraries(self) -> list[ToolLibrary]:
        """The user's own packages for the tools that the job uses."""
        root, folder = map(os.fsdecode, (self._root, self._consent.working_folder))
        warn = self._display.print_status_once
        return find_libraries(self._options.argv, root, folder, self._variables, warn)

    def is_likely(self) -> bool:
        """Whether the system will probably go, before any seller is chosen."""
        if self._options.system is not None or self._options.image or self._options.forgets:
            return bool(self._options.system)
        sellers = self._consent.list_sellers()
        return any(read_answers(self._consent.project, x).by_path.get(BASE) for x in sellers)

    def choose(
        self,
        bid: CommandBid,
        seller: SellerLink,
        terms: Done,
        program: str,
        seller_lacks: Callable[[], bool],
    ) -> SystemChoice:
        """`program` is what the command needs of a system."""
        is_asked_for = self._options.system
        if is_asked_for is False or self._options.image:
            return SystemChoice()
        if objection := _vet(bid):
            if is_asked_for:
                remedy: Text = "leave out " + flag("--system") + " to use its own system"
                raise seller.make_problem(objection.reason, remedy)
            return SystemChoice()
        stored = read_answers(self._consent.project, bid.peer)
        reason = explain_whole_system(self._options, terms)
        if not (self.is_typed or stored.by_path.get(BASE)):
            if is_asked_for and self._consent.token:
                remedy = "the owner can agree, by running `econode exec --system` in this project"
                raise seller.make_problem("a token cannot send this machine's system", remedy)
            if BASE in stored.by_path or not self._is_in_system(program, None):
                return SystemChoice()
            is_worthwhile = self.may_ask and not self._is_plain_script()
            is_needed = not reason or stored.has_failed
            if not (is_worthwhile and (is_needed or self.libraries or seller_lacks())):
                return SystemChoice(is_advised=True)
        has_settings = self.is_typed or stored.by_path.get(OWN_SETTINGS, self.may_ask)
        is_watched = terms.revision >= REVISION_OF_OWN_FOLDERS
        use = SystemUse(
            bid, seller.name, reason, stored.by_path, self.installations, has_settings, is_watched
        )
        return SystemChoice(use if self._has_program(use, program) else None)

    def has_python(self, use: SystemUse, description: bytes) -> bool:
        """Whether the system has the Python of an environment."""
        return self._has_program(use, json.loads(description or b"{}").get("interpreter", ""), True)

    def _has_program(self, use: SystemUse, program: str, is_python: bool = False) -> bool:
        if self._is_in_system(program, use, is_python):
            return True
        if self._options.system or use.answers.get(BASE):
            self._display.print_status_once(
                f"{program} is not among the programs that go with your system, so the command runs"
                f" in the system of {use.name}"
            )
        return False

    def _is_in_system(self, program: str, use: SystemUse | None, is_python: bool = False) -> bool:
        """Also renews the installations of `use`, since a program may add its own."""
        folder = os.fsdecode(self._consent.working_folder)
        path = os.fsencode(find_program(program, folder, self._variables) if program else "")
        if program and not (path or self._options.tools):  # only the seller can have it
            return False
        if path and not is_python and self._comes_with_environment(program, os.fsdecode(path)):
            path = b""
        if use is None:  # this is only about advice, which must not cost each command a search
            return b"/shims/" not in path
        from econode.exec.system.installations import is_covered

        if path:
            self.installations.add_program(path)
            use.programs.add(os.path.realpath(path))
        use.installations = list(filter(self._admits(use), self.installations.list_parts()))
        return not path or is_covered(path, use.installations)

    def _admits(self, use: SystemUse) -> Callable[["SystemFolder"], bool]:
        return lambda part: self.is_typed or use.answers.get(part.name, self.may_ask)

    def _choose_environment(
        self, program: str, arguments: Iterable[str] = ()
    ) -> ChosenEnvironment | None:
        folder, root = map(os.fsdecode, (self._consent.working_folder, self._root))
        return choose(folder, self._variables, program, root, list(arguments))

    def _comes_with_environment(self, program: str, path: str) -> bool:
        prefix = os.fsencode(os.path.dirname(os.path.dirname(os.path.realpath(path))))
        if is_environment(prefix) or is_environment(os.fsencode(path).rpartition(b"/bin/")[0]):
            return True
        # A version manager's shim of Python, or of one of its packages' programs.
        is_shim = path.endswith(f"/shims/{program}")
        return is_shim and os.path.exists(os.path.join(os.path.dirname(path), "python3"))

    def _is_plain_script(self) -> bool:
        """Whether the command is a script of Python's standard library, which runs anywhere."""
        from econode.exec.environments.script_imports import Need, find_need

        program, *arguments = self._options.argv
        if (choice := self._choose_environment(program, arguments)) is None:
            return False
        if choice.is_bare or not os.path.basename(program).startswith("python"):
            return choice.is_bare
        return find_need(arguments, os.fsdecode(self._consent.working_folder)) is Need.NOTHING

    # --- consent ----------------------------------------------------------------------------------

    def record(self, uses: Iterable[SystemUse], is_agreed: bool) -> None:
        """Keep the user's answer about all that is open. After a no, it stays open."""
        assert not self._consent.token
        for use in uses:
            paths = use.list_open()
            record_answer(self._consent.project, use.bid.peer, paths, is_agreed)
            use.answers |= dict.fromkeys(paths, is_agreed)
        self.is_typed = self.is_typed and is_agreed

    def is_agreed(self, peer: str) -> bool:
        """Whether the system may go to a seller that may not have been checked yet."""
        return bool(read_answers(self._consent.project, peer).by_path.get(BASE))

    def stop_asking(self) -> None:
        """From now on, a seller gets only what the user has agreed to for it before."""
        self.may_ask = self.is_typed = False


def _vet(bid: CommandBid) -> Objection | None:
    if sys.platform != "linux":
        return Objection("it runs Linux, and so cannot run this machine's system")
    if (bid.machine or MACHINE) != MACHINE:
        kind = f"it has a processor of the kind {bid.machine}"
        return Objection(f"{kind}, and your system is for {MACHINE}")
    return None
