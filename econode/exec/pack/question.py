"""The question before a project goes to a seller, or before more of it goes than was agreed."""

import os
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from econode.exec.describe.variables import CommandVariables
from econode.exec.display import YES, Display, format_bytes, make_reading_meter
from econode.exec.folders.project import Project
from econode.exec.folders.scope import WHOLE_IMAGE, Extra, ExtraKind, Scope
from econode.exec.folders.sending.consent import FolderConsent, read_sellers
from econode.exec.folders.sending.scanning import Scan
from econode.exec.folders.sending.shipment import Shipment
from econode.exec.formats.manifest import EntryKind, count_bytes
from econode.exec.path_names import PathNames
from econode.exec.place.system_choice import SystemChooser, SystemUse
from econode.problem import Problem
from econode.project.languages import list_cached
from econode.text.quantities import format_count

if TYPE_CHECKING:
    from econode.exec.folders.sending.surveying import ConsentSurvey
from econode.text.wording import Text, flag

_ONLY = ("o", "only")
_FIRST_TERMS = (
    "files that Git ignores go too; the partner may keep them all, and results are checked only by "
    + flag("--check")
)


def _describe_size(scan: Scan) -> str:
    entries = (*scan.entries.values(), *scan.included.values())
    recipes = [entry.content for entry in entries if entry.kind is EntryKind.FILE]
    return describe_files(len(recipes), count_bytes(b"".join(recipes)))


def describe_files(count: int, size: int) -> str:
    return f"{format_count(count, 'file')}, {format_bytes(size)}"


class ConsentQuestion:
    """Settles with the user what goes to the `recipients`, which has each name by its PeerId.

    `--yes` makes it `is_confirmed`. It also asks about the `open_uses` of the `system`, and about
    the `variables`, to which `--yes` does not agree. Methods raise Problem, also on a no.
    """

    def __init__(
        self,
        display: Display,
        consent: FolderConsent,
        recipients: Mapping[str, str],
        is_confirmed: bool,
        open_project: Callable[[bytes], Project],
        system: SystemChooser | None = None,
        open_uses: Sequence[SystemUse] = (),
        variables: CommandVariables | None = None,
    ) -> None:
        self._variables = variables
        self._open_uses = open_uses
        self._system = system
        self._display = display
        self._consent = consent
        self._recipients = recipients
        self._is_confirmed = is_confirmed
        self._open_project = open_project
        self._may_ask = bool(recipients) and not is_confirmed and display.can_ask()

    def settle(self, pack: Callable[[Scope], Shipment]) -> Shipment:
        """Ask if necessary, and pack what may go. For a new seller, the question comes first."""
        scope = self._find_scope()
        known = read_sellers(self._open_project(scope.root).history)
        new_sellers = [peer for peer in self._recipients if peer not in known]
        if new_sellers and not self._is_confirmed:
            self._ask(is_first=True)
        elif self._may_ask and self._list_askable_variables():
            self._ask(is_first=False)
        if self._variables and (unanswered := self._variables.list_open(self._recipients)):
            raise self._variables.make_refusal(unanswered, self._display.interface)
        shipment = pack(self._find_scope())
        if self._is_confirmed:
            self._announce(new_sellers, _describe_size(shipment.scan))
        wanted = {*self._consent.proposed, *shipment.scan.wanted.values()}
        is_open = wanted - self._consent.read_answers(self._recipients).keys()
        if self._may_ask and (is_open or self._open_uses) and self._ask(is_first=False):
            return pack(self._find_scope())
        if self._system is not None and self._system.is_typed and self._open_uses:
            self._describe_system(flag("--system") + " sends ")
            self._answer_system(is_agreed=True)
        return shipment

    def _list_askable_variables(self) -> list[str]:
        variables = self._variables
        return variables.list_open(self._recipients) if variables and variables.may_ask else []

    def _describe_system(self, lead: Text) -> None:
        from econode.exec.pack.system_offer import describe_offer  # slow to import

        for line in describe_offer(self._open_uses, self._consent.widest_root, lead):
            self._display.print_status(line)

    def _answer_system(self, is_agreed: bool) -> None:
        assert self._system is not None
        self._system.record(self._open_uses, is_agreed)
        self._open_uses = ()

    def _find_scope(self) -> Scope:
        return self._consent.find_scope(self._recipients)

    def _announce(self, peers: Iterable[str], size: str) -> None:
        for peer in peers:
            self._display.print_status(
                f"{os.fsdecode(self._find_scope().root)} ({size}) goes to"
                f" {self._recipients[peer]}, who can read it"
            )

    def _ask(self, is_first: bool) -> bool:
        """True if the user has agreed to all. The sizes come from the listing."""
        from econode.exec.folders.sending.surveying import Surveyor  # most runs ask nothing

        consent = self._consent
        answers = consent.read_answers(self._recipients)
        proposed = consent.proposed - answers.keys()
        scope = consent.make_scope(proposed | {extra for extra in answers if answers[extra]})
        surveyor = Surveyor(self._open_project(scope.root), scope, proposed)
        surveyor.list_all()
        survey = surveyor.survey
        self._announce(self._recipients, describe_files(survey.files[None], survey.sizes[None]))
        if not self._may_ask:
            raise _make_refusal()
        surveyor.search_tracked(partial(make_reading_meter, self._display))
        extras = proposed | ({*survey.wanted.values(), *survey.matches} - answers.keys())
        names = PathNames(scope.root, scope.working_folder)
        for line in _describe_extras(extras, survey, names, consent):
            self._display.print_status("  with " + line)
        variables = self._variables
        if offered := self._list_askable_variables():
            assert variables is not None
            for name in offered:
                self._display.print_status("  with " + variables.describe_offer(name))
        if offers_system := bool(self._open_uses):
            self._describe_system("  with ")
        if is_first:
            self._display.print_status(_FIRST_TERMS)
        offers_more = bool(extras or offers_system or offered)
        answer = self._display.ask(_choose_words(is_first, extras, offers_more, bool(offered)))
        if is_first and answer not in (YES + _ONLY if offers_more else YES):
            raise _make_refusal()
        if variables and offered:
            variables.record(self._recipients, offered, answer in YES)
        if offers_system:
            self._answer_system(answer in YES)
        consent.record(self._recipients, extras, answer in YES)
        return answer in YES


def _choose_words(
    is_first: bool, extras: set[Extra], offers_more: bool, has_variables: bool
) -> str:
    if not is_first and has_variables:
        return "Allow that too? (n runs without it, now and later) [y/N]"
    if not is_first:
        return "Allow that too? [y/N]"
    if any(extra.kind is ExtraKind.MATCH for extra in extras):
        return "Send it all? (o sends only the folder, without those files) [y/N]"
    if offers_more:
        return "Send it all? (o sends only the folder) [y/N]"
    return "Send it? [y/N]"


def _make_refusal() -> Problem:
    remedy = flag("--yes") + " agrees, and " + flag("--dry-run") + " lists the files"
    return Problem("not-confirmed", "the folder was not sent", remedy=remedy)


def _describe_extras(
    extras: set[Extra], survey: "ConsentSurvey", names: PathNames, consent: FolderConsent
) -> Iterator[Text]:
    settings = consent.settings_file.name

    def measure(chosen: Collection[Extra]) -> str:
        count = sum(survey.files[extra] for extra in chosen)
        return describe_files(count, sum(survey.sizes[extra] for extra in chosen))

    paths = {extra: path for path, extra in survey.wanted.items()}
    targets_by_folder = defaultdict(list)
    hidden_by_name = defaultdict(list)
    for extra in sorted(extras):
        path = os.fsdecode(extra.path)
        if extra.kind is ExtraKind.ROOT:
            yield f"the rest of {path} ({measure([extra])})"
        elif extra.kind is ExtraKind.INCLUDE:
            yield _describe_include(extra, consent, measure([extra]))
        elif extra.kind is ExtraKind.OUTPUTS:
            yield f"the right to replace and delete any data in {path}, as {settings} asks"
        elif extra.kind is ExtraKind.PACKAGE:
            yield f"the installed package {path}, which the index lacks"
        elif extra.kind is ExtraKind.DEPENDENCIES:
            yield _describe_dependencies(extra.path, names, measure([extra]))
        elif extra.kind is ExtraKind.LINK:
            targets_by_folder[os.path.dirname(path)].append(extra)
        elif extra.kind is ExtraKind.HIDDEN:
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
            link = names.show(paths[extra])
            yield f"{os.fsdecode(extra.path)} ({measure([extra])}), to which {link} links"
    yield from (
        f"the container image {names.show(paths[x])} ({measure([x])}), and any secrets in it"
        for x in sorted(extras)
        if x.path.endswith(WHOLE_IMAGE)
    )
    if matches := [path for extra, path in survey.matches.items() if extra in extras]:
        listed = names.list_few(matches)
        yield "these tracked files, which may hold a password or key: " + listed


def _describe_include(extra: Extra, consent: FolderConsent, size: str) -> str:
    if model := consent.models.get(extra):
        return f"your cached model {model} ({size}), which the command names"
    return f"{os.fsdecode(extra.path)} ({size}), as {consent.settings_file.name} asks"


def _describe_dependencies(path: bytes, names: PathNames, surveyed: str) -> str:
    if os.path.isdir(path):
        return f"the installed packages in {names.show(path)} ({surveyed})"
    cached = list_cached(path).values()
    size = describe_files(len(cached), sum(map(os.path.getsize, cached)))
    return f"the packages that {names.show(path)} names, from your cache ({size})"
