"""Finds out what a command's program needs of a seller."""

import os

from econode.exec.folders.receiving.held import HeldResults
from econode.exec.folders.scope import is_within
from econode.exec.formats.manifest import list_parents
from econode.exec.job import OpenJob
from econode.project.filtering import is_environment

_ELF_MACHINES = {b">\0": "x86_64", b"\xb7\0": "aarch64", b"(\0": "arm", b"\x03\0": "i386"}
_MACH_O_MAGIC = (b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe")


def find_requirements(job: OpenJob, program: str) -> tuple[str, str]:
    """The program that the seller must have, and the architecture; each may be empty."""
    if "/" not in program or not _may_travel(job, program):
        return program, ""
    if _is_held(job, program):  # an earlier run has built it there
        return "", ""
    if not os.path.isfile(program):
        return "" if job.options.after else program, ""  # the job before it may build it
    with open(program, "rb") as file:
        head = file.read(256)
    if head.startswith(b"#!") and (words := os.fsdecode(head[2:].split(b"\n")[0]).split()):
        uses_env = words[0].endswith("/env") and len(words) == 2
        return words[1] if uses_env else words[0], ""
    if head.startswith(b"\x7fELF"):
        return "", _ELF_MACHINES.get(head[18:20], "another processor")
    return "", "macOS" if head.startswith(_MACH_O_MAGIC) else ""


def _may_travel(job: OpenJob, program: str) -> bool:
    """Whether a program is a file of the project, or an included one."""
    location = os.path.abspath(os.fsencode(program))
    scope = job.consent.make_scope(job.consent.proposed)
    tops = scope.root, *scope.list_outside_includes()
    folders = [x for x in list_parents(location) if is_within(os.path.dirname(x), *tops)]
    is_sent = is_within(location, *tops) and not any(map(is_environment, folders))
    return is_sent and not os.path.isdir(location)


def _is_held(job: OpenJob, program: str) -> bool:
    for root in job.consent.list_roots():
        path = os.fsencode(os.path.relpath(program, root))
        results = HeldResults(job.open_project(os.fsencode(root)))
        if any(held.counts and results.is_own(held) for held in results.list_at(path)):
            return True
    return False
