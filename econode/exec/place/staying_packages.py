"""Keeps a run from silently using other versions in place of the user's own packages."""

import os
from collections.abc import Callable, Collection, Sequence

from econode.exec.display import Display
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.path_names import join_few
from econode.exec.place.candidates import Candidate, make_advice
from econode.exec.system.own_packages import ToolLibrary
from econode.problem import Problem
from econode.text.wording import flag, join


def vet_sellers_system(
    libraries: Sequence[ToolLibrary], candidate: Candidate, consent: FolderConsent, display: Display
) -> None:
    """Nobody knows which versions a seller has. So the user must choose. Raises Problem."""
    for library in libraries:
        folders, tool = ", ".join(library.own), library.tool
        if candidate.is_system_advised and library.is_named and tool.takes_any_version:
            remedy = make_advice(consent, [candidate]).give()
            raise Problem(
                "invalid-environment",
                f"your own packages for {tool.name} in {folders} would stay here, and"
                f" {candidate.seller.name} may have other versions of them",
                remedy=remedy + "; " + flag("--no-system") + " uses the partner's",
            )
        display.print_status_once(
            f"your own packages for {tool.name} in {folders} stay here, since the command runs in"
            f" the system of {candidate.seller.name}"
        )


def vet_own_system(
    libraries: Sequence[ToolLibrary],
    list_staying: Callable[[bytes], Collection[bytes] | None],
    display: Display,
) -> None:
    """`list_staying` gives the paths in a folder that stay; None if all do. Raises Problem."""
    for library in libraries:
        for folder in library.own:
            staying = list_staying(os.fsencode(folder))
            if staying is not None and not staying:
                continue
            subject = f"your own packages for {library.tool.name} in {folder}"
            paths = None if staying is None else list(map(os.fsdecode, staying))
            replaced = library.list_replaceable(folder, paths)
            remedy = flag("--system") + " sends them" if staying is None else ""
            remedy = join("; ", (remedy, flag("--dry-run") + " says why they stay"))
            if replaced:
                which = "" if staying is None else f"{join_few(replaced)} of "
                detail = f"{which}{subject} would stay here, and the command could find others"
                raise Problem("invalid-environment", detail, remedy=remedy)
            if staying is None:
                display.print_status_once(f"{subject} stay here; " + remedy)
