"""The question before a project goes to a seller, or before more of it goes than was agreed."""

import os
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from contextlib import closing

from econode.exec.display import YES, Display, format_bytes
from econode.exec.paths import PathNames
from econode.folders.consent import Consent
from econode.folders.project import Project
from econode.folders.scanning import Scan, Survey, survey_project
from econode.folders.scope import Extra, ExtraKind
from econode.folders.shipment import Shipment
from econode.formats.commands.manifest import Kind, count_bytes
from econode.problem import Problem
from econode.text.quantities import format_count

_ONLY = ("o", "only")


def describe_size(scan: Scan) -> str:
    entries = (*scan.entries.values(), *scan.included.values())
    recipes = [entry.content for entry in entries if entry.kind is Kind.FILE]
    return _describe_files(len(recipes), count_bytes(b"".join(recipes)))


def _describe_files(count: int, size: int) -> str:
    return f"{format_count(count, 'file')}, {format_bytes(size)}"


def confirm(
    display: Display,
    consent: Consent,
    shipment: Shipment,
    recipients: Mapping[str, str],
    is_confirmed: bool,
) -> bool:
    """Ask if necessary. True if more may now go than `shipment` has. Raises Problem on a no.

    `recipients` has each seller's name by its PeerId. `--yes` makes it `is_confirmed`.
    """
    history = shipment.project.history
    new_sellers = [peer for peer in recipients if history.get("sellers", peer.encode()) is None]
    answers = consent.read_answers(recipients)
    unanswered = {*consent.proposed, *shipment.scan.wanted.values()} - answers.keys()
    may_ask = bool(recipients) and not is_confirmed and display.can_ask()
    for peer in recipients if may_ask and unanswered else new_sellers:
        display.print_status(
            f"{shipment.project.folder} ({describe_size(shipment.scan)}) goes to"
            f" {recipients[peer]}, who can read it"
        )
    if may_ask and unanswered:
        extras = _show_extras(display, consent, answers)
        if new_sellers:
            answer = display.ask("Send it all? (o sends only the folder) [y/N]")
        else:
            answer = display.ask("Allow that too? [y/N]")
        if answer in (*YES, *_ONLY) or not new_sellers:
            consent.record(recipients, extras, answer in YES)
            return answer in YES
    elif not new_sellers or is_confirmed or (may_ask and display.ask("Send it? [y/N]") in YES):
        return False
    remedy = "--yes agrees, and --dry-run lists the files"
    raise Problem("not-confirmed", "the folder was not sent", remedy=remedy)


def _show_extras(display: Display, consent: Consent, answers: Mapping[Extra, bool]) -> set[Extra]:
    """List all that a yes would add, with its size, and return it."""
    proposed = consent.proposed - answers.keys()
    scope = consent.make_scope(proposed | {extra for extra in answers if answers[extra]})
    with closing(Project(os.fsdecode(scope.root))) as project:
        survey = survey_project(project, scope, proposed)
    extras = proposed | (set(survey.wanted.values()) - answers.keys())
    names = PathNames(scope.root, scope.working_folder)
    for line in _describe_extras(extras, survey, names, consent.settings_file.name):
        display.print_status(f"  with {line}")
    return extras


def _describe_extras(
    extras: set[Extra], survey: Survey, names: PathNames, settings: str
) -> Iterator[str]:
    def measure(chosen: Collection[Extra]) -> str:
        count = sum(survey.files[extra] for extra in chosen)
        return _describe_files(count, sum(survey.sizes[extra] for extra in chosen))

    links = {extra: path for path, extra in survey.wanted.items()}
    targets_by_folder = defaultdict(list)
    hidden_by_name = defaultdict(list)
    for extra in sorted(extras):
        path = os.fsdecode(extra.path)
        if extra.kind is ExtraKind.ROOT:
            yield f"the rest of {path} ({measure([extra])})"
        elif extra.kind is ExtraKind.INCLUDE:
            yield f"{path} ({measure([extra])}), as {settings} asks"
        elif extra.kind is ExtraKind.OUTPUTS:
            yield f"the right to replace and delete any data in {path}, as {settings} asks"
        elif extra.kind is ExtraKind.PACKAGE:
            yield f"the installed package {path}, which the index lacks"
        elif extra.kind is ExtraKind.LINK:
            targets_by_folder[os.path.dirname(path)].append(extra)
        else:
            hidden_by_name[os.path.basename(path)].append(extra)
    for name, chosen in hidden_by_name.items():
        shown = (
            names.show(chosen[0].path) if len(chosen) == 1 else f"{name} in {len(chosen)} folders"
        )
        yield f"the hidden {shown} ({measure(chosen)})"
    for folder, chosen in targets_by_folder.items():
        if len(chosen) > 3:
            yield f"the targets of {len(chosen):,} links into {folder} ({measure(chosen)})"
            continue
        for extra in chosen:
            link = names.show(links[extra])
            yield f"{os.fsdecode(extra.path)} ({measure([extra])}), to which {link} links"
