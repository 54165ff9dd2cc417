"""Says before a run starts how its files differ from those at home."""

import os
from collections.abc import Collection, Iterator, Sequence

from econode.exec.folders.baseline import list_unfetched, note_abandoned
from econode.exec.folders.git.git_stand_in import SEND_HISTORY
from econode.exec.folders.history import ProjectHistory, locate_history
from econode.exec.folders.receiving.held import HeldChange, get_job, list_paths
from econode.exec.folders.scope import WHOLE_IMAGE, Extra, ExtraKind, is_within
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.folders.sending.shipment import Shipment
from econode.exec.formats.manifest import list_parents
from econode.exec.link import NodeLink
from econode.exec.path_names import PathNames
from econode.exec.place.candidates import Candidate
from econode.problem import Problem
from econode.project.filtering import RESULTS_FOLDER, Omission
from econode.project.ignoring import IGNORE_FILE
from econode.project.languages import is_test_runners
from econode.text.wording import Text, flag, join

_OPTIONS_SUGGESTED = 6
_JOBS_NAMED = 5


class Notices:
    """The lines about one shipment."""

    def __init__(self, shipment: Shipment, consent: FolderConsent, argv: Sequence[str]) -> None:
        self._shipment = shipment
        self._scan = shipment.scan
        self._scope = shipment.scope
        self._history = shipment.project.history
        self._consent = consent
        self._argv = argv
        self._names = PathNames(shipment.scope.root, shipment.scope.working_folder)

    def list_before_run(
        self, answered: Collection[Extra], is_first: bool, chained_jobs: Collection[str] = ()
    ) -> Iterator[Text]:
        """The lines about files that stay at home, and about held or unfetched results."""
        topic = self._history.own("left")
        named = {} if is_first else self._history.read(topic)
        referenced = {self._to_path(os.fsencode(word)) for word in self._argv[1:]}
        referenced.update(*map(list_parents, list(referenced)))
        wanted = self._scan.wanted
        shown = {
            path: omission
            for path, omission in self._scan.left.items()
            if path in referenced
            or (wanted[path] not in answered if path in wanted else path in self._scan.missed)
            or (omission is not Omission.EDITOR and named.get(path) != omission.name.encode())
        }
        # The packages of tox and nox go without their folder, or have an offer of their own.
        for extra in self._consent.proposed | self._scope.extras:
            path = self._scope.to_relative(extra.path)
            if is_test_runners(extra.path) and shown.get(path) is Omission.ENVIRONMENT:
                del shown[path]
        proposed = self._consent.proposed - self._scope.extras
        yield from self._describe_left(shown, proposed if is_first else proposed - set(answered))
        self._history.put(topic, {path: why.name.encode() for path, why in shown.items()})
        self._history.forget(topic, named.keys() - self._scan.left.keys())
        if obstacle := self._shipment.git.obstacle:
            yield f"this run cannot record your commit, since {obstacle}. " + SEND_HISTORY
        yield from self._describe_results(chained_jobs)

    def list_lapsed(self) -> Iterator[str]:
        if lapsed := list_paths(self._shipment.continuation.lapsed):
            names = self._names.summarize(lapsed)
            yield f"these held results no longer count, after a change here: {names}"

    def _describe_left(self, left: dict[bytes, Omission], proposed: set[Extra]) -> Iterator[Text]:
        parts: list[Text] = []
        roots = []
        includes = []
        for kind, path in sorted(proposed):
            argument = self._names.to_argument(path)
            if kind is ExtraKind.OUTPUTS:
                option = flag("--outputs", argument)
                yield "the setting `outputs` needs your yes on a terminal, or " + option
            elif kind is ExtraKind.DEPENDENCIES:
                shown = self._names.show(path)
                source = f"in {shown}" if os.path.isdir(path) else f"that {shown} names"
                parts.append(f"the packages {source}")
                includes.append(argument)
            elif kind is ExtraKind.ROOT:
                parts.append(f"the rest of {os.fsdecode(path)}")
                roots.append(flag("--root", argument))
            elif kind is ExtraKind.INCLUDE:  # the environment's own notice names packages
                parts.append(os.fsdecode(path))
                includes.append(argument)
        # A line in the ignore file needs a file's own name, so these are not grouped by folder.
        missed = sorted(path for path in self._scan.missed if left.get(path) is Omission.SECRET)
        if missed:
            parts.append(self._names.list_few(missed) + f" ({Omission.SECRET.value})")
        if others := left.keys() - set(missed):
            parts.append(self._names.summarize_reasons({x: self._explain(x) for x in others}))
        wanted = {x for x in left if x in self._scan.wanted and left[x] is not Omission.SECRET}
        further = sorted(set(map(self._name_include, wanted)))
        includes += further if len(further) <= _OPTIONS_SUGGESTED else ["PATH"]
        line = "staying here: " + join("; ", parts)
        if Omission.SECRET in left.values():
            line += f". A line !NAME in {IGNORE_FILE} sends a supposed secret"
            if missed:
                line += "; without the !, it ends this notice"
        if options := join(" ", [*roots, flag("--include", *includes) if includes else ""]):
            line += ". To send more: " + options
        if parts:
            yield line

    def _explain(self, path: bytes) -> str:
        extra = self._scan.wanted.get(path)
        if extra is None or extra.kind is not ExtraKind.LINK:
            return self._scan.left[path].value
        folder = extra.path if os.path.isdir(extra.path) else os.path.dirname(extra.path)
        return f"it is a link into {os.fsdecode(folder)}"

    def _name_include(self, path: bytes) -> str:
        """The argument of `--include` that sends a wanted path."""
        extra = self._scan.wanted[path]
        is_project_link = extra.kind is ExtraKind.LINK and not path.startswith(b"/")
        named = path if is_project_link else extra.path.removesuffix(WHOLE_IMAGE)
        return self._names.to_argument(named)

    def _describe_results(self, chained_jobs: Collection[str]) -> Iterator[str]:
        continuation = self._shipment.continuation
        if paths := continuation.list_held_paths():
            files = paths - {parent for path in paths for parent in list_parents(path)}
            yield f"this run continues from held results: {self._names.summarize(files)}"
        if paths := continuation.inherited:
            files = paths - {parent for path in paths for parent in list_parents(path)}
            yield f"results of the jobs before this one go along: {self._names.summarize(files)}"
        yield from self._describe_missing(continuation.missing)
        if jobs := [job for job in list_unfetched(self._history) if job not in chained_jobs]:
            more = f" and {len(jobs) - _JOBS_NAMED:,} more" if len(jobs) > _JOBS_NAMED else ""
            yield (
                f"this run lacks any results of job {', '.join(jobs[:_JOBS_NAMED])}{more}."
                f" To get them: econode job fetch {jobs[0] if len(jobs) == 1 else 'ID'}"
            )
        roots = [*list_parents(self._scope.root), *map(os.path.dirname, self._scan.results_folders)]
        for root in sorted(set(roots) - {self._scope.root}):
            folder = os.fsdecode(root)
            if os.path.isdir(f"{folder}/{RESULTS_FOLDER}") and locate_history(folder).exists():
                yield (
                    f"this run lacks the held results in {folder}/{RESULTS_FOLDER}, since their"
                    " runs had another root. `econode job fetch ID --accept` takes them"
                )

    def _describe_missing(self, missing: list[HeldChange]) -> Iterator[str]:
        for job in sorted({get_job(held.runs[-1]) for held in missing}):
            records = [held for held in missing if get_job(held.runs[-1]) == job]
            is_foreign = any((held.token or "") != self._history.token for held in records)
            cause = "a token's job left them held" if is_foreign else "they are still held"
            names = self._names.summarize(list_paths(records))
            folder = self._names.show(f"{RESULTS_FOLDER}/{get_job(records[0].run)}".encode())
            has_source = any(held.is_own_source for held in records)
            line = f"missing in this run, since {cause}: {names}. To drop them, delete {folder}"
            if not all(held.is_bound for held in records):
                place = "PATH" if has_source else self._names.quote(b"")
                line += f". To take them: econode job fetch {job} --accept {place}"
            yield line

    def _to_path(self, word: bytes) -> bytes:
        """A word of the command or its output, as a scan would name that path."""
        if word.startswith(b"~/"):
            word = os.path.expanduser(word)
        location = os.path.normpath(os.path.join(self._scope.working_folder, word))
        is_inside = is_within(location, self._scope.root)
        return self._scope.to_relative(location) if is_inside else location


def abandon_lost_jobs(link: NodeLink, history: ProjectHistory) -> None:
    """Stop naming the unfetched jobs that were cancelled, or that the node has forgotten."""
    for short_id in list_unfetched(history)[:_JOBS_NAMED]:
        job = link.find_job(short_id)
        if job is None or job.state == "cancelled":
            note_abandoned(history, short_id)


def announce_other_systems(link: NodeLink, candidates: Sequence[Candidate]) -> None:
    others = [each.peer for each in candidates if each.system is None]
    if 0 < len(others) < len(candidates):
        names = ", ".join(link.make_seller(peer).name for peer in others)
        line = f"your system does not go to {names}, so the partners' results may differ"
        link.display.print_status_once(line)


def require_predecessors_files(shipment: Shipment, job: str, awaited: Collection[str]) -> None:
    """Refuse a follower that would start without a file that a job before it has left.

    The `awaited` jobs hand their files on by themselves. Raises Problem or OSError.
    """
    from econode.exec.folders.following import find_lacking  # only `--after` needs it

    if (held := find_lacking(shipment.project, shipment.baseline, job, awaited)) is None:
        return
    names = PathNames(shipment.scope.root, shipment.scope.working_folder)
    earlier = get_job(held.run)
    detail = f"this job would lack {names.show(held.entry.path)}, which job {earlier} has left held"
    place = names.quote(held.entry.path) if held.reason.needs_name else names.quote(b"")
    folder = names.show(os.fsencode(f"{RESULTS_FOLDER}/{earlier}"))
    remedy = f"take it by `econode job fetch {earlier} --accept {place}`, or delete {folder}"
    raise Problem("invalid-request", detail, where=flag("--after"), remedy=remedy)
