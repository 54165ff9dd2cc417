"""Shows for `--dry-run` what goes with the user's system, and what of it stays."""

import os
from collections.abc import Iterator

from econode.exec.describe.options import Options
from econode.exec.display import Display, ProgressMeter
from econode.exec.environments.choosing import find_program
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.pack.question import describe_files
from econode.exec.place.system_answers import BASE, OWN_SETTINGS, read_answers
from econode.exec.system.installations import Installations
from econode.exec.system.listings import PartCache, PartSummary
from econode.exec.system.own_packages import find_libraries
from econode.exec.system.packages import SystemPackages
from econode.exec.system.parts import PartKind, SystemFolder, list_base_parts
from econode.exec.system.settings import choose_settings
from econode.project.filtering import Omission

_CONTENTS = {
    PartKind.PACKAGED: "what every user may read",
    PartKind.SETTINGS: "packages' unmodified and generated settings",
    PartKind.OWN_SETTINGS: "packages' settings, and yours",
    PartKind.PACKAGES: "your own packages",
    PartKind.OWN_CODE: "your own packages",
    PartKind.STATE: "packages' generated state",
    PartKind.INSTALLATION: "an installation",
    PartKind.PROGRAMS: "only its programs",
}


def preview_system(options: Options, consent: FolderConsent, display: Display) -> Iterator[str]:
    """Nothing unless the system is asked for or agreed, since listing it can take a minute."""
    answers = [read_answers(consent.project, x).by_path for x in consent.list_sellers()]
    agreed = {path for by_path in answers if by_path.get(BASE) for path in by_path if by_path[path]}
    if not (options.system or agreed):
        return
    variables = os.environ | options.variables
    root, folder = map(os.fsdecode, (consent.widest_root, consent.working_folder))
    owners_variables = os.environ | options.owners_variables
    libraries = find_libraries(options.argv, root, folder, owners_variables, display.print_status)
    installations = Installations(owners_variables, consent.widest_root, libraries)
    if program := find_program(options.argv[0], folder, variables):
        installations.add_program(os.fsencode(program))
    has_own_settings = bool(options.system) or OWN_SETTINGS in agreed
    base = list_base_parts(choose_settings(consent.widest_root, has_own_settings))
    packages = SystemPackages()
    for part in (*base, *installations.list_parts()):
        top = os.fsdecode(part.top)
        if not (options.system or part in base or part.name in agreed):
            yield f"asks   {top}: it needs your yes, or --system"
            continue
        summary = _list(part, packages, display)
        size = describe_files(summary.files, summary.size)
        yield f"goes   {top} of your system: {_CONTENTS[part.kind]} ({size})"
        for path in sorted(set(summary.own).difference(summary.withheld)):
            if path in summary.stayed:
                yield f"stays  {top}/{os.fsdecode(path)}: a run that opens it is ended"
            else:
                yield f"goes   {top}/{os.fsdecode(path)}: you have edited or added it"
        yield from (
            f"stays  {top}/{os.fsdecode(x)}: it may hold a secret" for x in summary.withheld
        )
        yield from (f"stays  {top}/{os.fsdecode(x)}: not all may read it" for x in summary.private)
        yield from (
            f"stays  {top}/{os.fsdecode(x)}: {Omission.IGNORED.value}" for x in summary.ignored
        )
    for path in installations.list_unusable():
        yield f"stays  {os.fsdecode(path)}: its programs need a version manager, store or service"
    yield "stays  the GPU's driver, the kernel's modules, manuals and /usr/src"
    yield "stays  what /etc holds on credentials, this machine, its users and its network"


def _list(part: SystemFolder, packages: SystemPackages, display: Display) -> PartSummary:
    cache = PartCache(part)
    verb = f"listing {os.fsdecode(part.top)}, once:"
    summary = cache.find_current() or cache.renew(
        packages, lambda x: ProgressMeter(display, verb, x).add
    )
    display.reset_terminal()
    return summary
