"""Shows for `--dry-run` what goes with the user's system, and what of it stays."""

import os
from collections.abc import Iterator

from econode.environments.choosing import find_program
from econode.exec.describe.options import Options
from econode.exec.display import Display, Meter
from econode.exec.pack.question import describe_files
from econode.exec.place.system_answers import BASE, read_answers
from econode.folders.consent import Consent
from econode.project.filtering import Omission
from econode.system.installations import Installations
from econode.system.listings import PartCache, Summary
from econode.system.packages import Packages
from econode.system.parts import Part, PartKind, list_base_parts

_CONTENTS = {
    PartKind.PACKAGED: "what every user may read",
    PartKind.SETTINGS: "packages' unmodified and generated settings",
    PartKind.STATE: "packages' generated state",
    PartKind.INSTALLATION: "an installation",
    PartKind.PROGRAMS: "only its programs",
}


def preview_system(options: Options, consent: Consent, display: Display) -> Iterator[str]:
    """Nothing unless the system is asked for or agreed, since listing it can take a minute."""
    answers = [read_answers(consent.project, x).by_path for x in consent.list_sellers()]
    agreed = {path for by_path in answers if by_path.get(BASE) for path in by_path if by_path[path]}
    if not (options.system or agreed):
        return
    variables = os.environ | options.variables
    installations = Installations(variables, consent.widest_root)
    if program := find_program(options.argv[0], os.fsdecode(consent.working_folder), variables):
        installations.add_program(os.fsencode(program))
    base = list_base_parts()
    packages = Packages()
    for part in (*base, *installations.list_parts()):
        top = os.fsdecode(part.top)
        if not (options.system or part in base or part.name in agreed):
            yield f"asks   {top}: it needs your yes, or --system"
            continue
        summary = _list(part, packages, display)
        size = describe_files(summary.files, summary.size)
        yield f"goes   {top} of your system: {_CONTENTS[part.kind]} ({size})"
        yield from (f"stays  {top}/{os.fsdecode(x)}: you have edited it" for x in summary.edited)
        yield from (
            f"stays  {top}/{os.fsdecode(x)}: it may hold a secret" for x in summary.withheld
        )
        yield from (f"stays  {top}/{os.fsdecode(x)}: not all may read it" for x in summary.private)
        yield from (
            f"stays  {top}/{os.fsdecode(x)}: {Omission.IGNORED.value}" for x in summary.ignored
        )
    for folder in installations.list_unusable():
        yield f"stays  {os.fsdecode(folder)}: its programs need a version manager, store or service"
    yield "stays  the GPU's driver, the kernel's modules, manuals, /usr/src and the rest of /etc"


def _list(part: Part, packages: Packages, display: Display) -> Summary:
    cache = PartCache(part)
    verb = f"listing {os.fsdecode(part.top)}, once:"
    summary = cache.find_current() or cache.renew(packages, lambda x: Meter(display, verb, x).add)
    display.reset_terminal()
    return summary
