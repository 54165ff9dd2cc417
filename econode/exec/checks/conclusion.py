"""Carries out the checks of one job, acts on their verdicts, and puts them into words."""

import os
import re
import shutil
import tempfile
import threading
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from econode.exec.checks.comparison import CommandComparer, WitnessResult
from econode.exec.checks.part import DifferingPart
from econode.exec.checks.recruiter import Recruiter
from econode.exec.checks.vote import Variation, VoteFinding, Witness, WitnessVerdict, WitnessVote
from econode.exec.checks.witnesses import WitnessRunner, WitnessTask
from econode.exec.describe.option import Interface
from econode.exec.describe.options import Options
from econode.exec.folders.receiving.delivery import Delivery
from econode.exec.folders.receiving.held import HeldResults
from econode.exec.folders.receiving.judging import DeliveredRun
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.exec.formats.messages import STDOUT
from econode.exec.link import NodeLink
from econode.exec.path_names import PathNames
from econode.functions.scheduling.records import compute_check_weight
from econode.machine.cache_folder import find_cache
from econode.project.filtering import RESULTS_FOLDER
from econode.schemas.commands import CheckReport
from econode.text.json_text import make_printable
from econode.text.wording import Message

OUTPUT_NAME = b"standard-output.txt"
_NAMED_PARTS_MAX = 3
_LISTED_PARTS_MAX = 100


@contextmanager
def open_scratch() -> Iterator[Path]:
    """A private folder for one check, on the disk of the user's cache: /tmp may be in memory."""
    parent = find_cache() / "checks"
    parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    for folder in parent.glob("[0-9]*-*"):
        try:
            os.kill(int(folder.name.partition("-")[0]), 0)
        except (ProcessLookupError, ValueError):  # its command was killed
            shutil.rmtree(folder, ignore_errors=True)
        except PermissionError:
            continue
    with tempfile.TemporaryDirectory("", f"{os.getpid()}-", parent, True) as name:
        yield Path(name)


class Checks:
    """The checks of one job. Thread-safe; methods raise Problem or OSError."""

    def __init__(self, options: Options, link: NodeLink, token: str, recruiter: Recruiter) -> None:
        self._link = link
        self._display = link.display
        self._is_for_token = bool(token)
        self._is_for_agent = options.interface is Interface.MCP
        self._recruiter = recruiter
        self._variation: Variation = defaultdict(set)
        self._lock = threading.Lock()
        self.counts = Counter[VoteFinding]()

    @contextmanager
    def decide(
        self, task: WitnessTask, runner: WitnessRunner, results: dict[Witness, WitnessResult | str]
    ) -> Iterator[WitnessVerdict]:
        """Yield the verdict on these first runs. Afterwards their machines may delete all runs."""
        made = [result for result in results.values() if isinstance(result, WitnessResult)]
        with_result = {x for x, result in results.items() if isinstance(result, WitnessResult)}

        def run_more(witnesses: Sequence[Witness]) -> list[WitnessResult | str]:
            if task.own is None and with_result.issuperset(witnesses):
                self._display.print_status_once("they differ, so it runs again at each")
            found = runner.run_all(witnesses)
            for witness, result in zip(witnesses, found, strict=True):
                if isinstance(result, WitnessResult):
                    made.append(result)
                    with_result.add(witness)
            return found

        def recruit(voting: Sequence[Witness], failed: Sequence[Witness]) -> Witness | str:
            found = self._recruiter.recruit(task, voting, failed)
            if isinstance(found, Message):
                return self._display.word(found)
            if task.own is None:
                self._display.print_status(f"it also runs at {found.name}")
            return found

        compare = CommandComparer(task.baseline, task.folder).compare
        try:
            verdict = WitnessVote(compare, run_more, recruit, self._variation).decide(results)
            self._recruiter.report(self._limit(_make_report(verdict)))
            self._summarize(task, verdict)
            yield verdict
        finally:
            for result in made:
                result.release()

    def deliver(self, task: WitnessTask, verdict: WitnessVerdict, part: str = "") -> DeliveryReport:
        """Deliver the winner's files. Without a winner, hold each version with its output."""
        if verdict.winner is not None:
            return self._fetch(task, verdict, verdict.winner, part)
        report = DeliveryReport()
        project = task.shipment.project
        versions = list(verdict.results)[: 1 if verdict.finding is VoteFinding.UNCHECKED else None]
        for witness in versions:
            folder = "-".join(filter(None, (part, _name_folder(verdict, witness))))
            report.add(self._fetch(task, verdict, witness, folder))
            run = f"{self._link.short_id}/{folder}"
            output = bytes(verdict.results[witness].output[STDOUT])
            with project.history.lock_folder():
                HeldResults(project).put_file(run, OUTPUT_NAME, output, is_inert=False)
            with self._lock:
                assert self._display.summary.check is not None
                self._display.summary.check["versions"].append(f"{RESULTS_FOLDER}/{run}")
        return report

    def _fetch(
        self, task: WitnessTask, verdict: WitnessVerdict, witness: Witness, part: str
    ) -> DeliveryReport:
        link = self._link
        is_trusted = not witness.peer or link.make_seller(witness.peer).is_trusted()
        run = DeliveredRun(
            link.short_id, witness.peer, is_trusted, task.baseline, part, verdict.winner is None
        )
        return verdict.results[witness].fetch(Delivery(task.shipment.project, run))

    def name_versions(self, task: WitnessTask) -> str:
        """Where the unconfirmed versions are, for a message."""
        shipment = task.shipment
        names = PathNames(shipment.scope.root, shipment.scope.working_folder)
        check = self._display.summary.check or {}
        return " and ".join(names.show(os.fsencode(x)) for x in check.get("versions", ()))

    def _summarize(self, task: WitnessTask, verdict: WitnessVerdict) -> None:
        """The job's summary has its worst verdict, and the unconfirmed parts and losers of all."""
        with self._lock:
            self.counts[verdict.finding] += 1
            check = self._display.summary.check or make_summary(verdict.finding, "")
            self._display.note_check(check)
            if verdict.finding is max(self.counts, key=list(VoteFinding).index):
                check["verdict"] = verdict.finding.value
                check["detail"] = make_printable(describe(verdict))
            check["checks"] += 1
            if task.own is not None and verdict.excused and not check["excused"]:
                line = f"the checks leave out {_describe_excused(verdict)}"
                self._display.print_status(line)
            for key, parts in (("varying", verdict.varying), ("excused", verdict.excused)):
                names = [*check[key], *map(make_printable, _name_parts(parts))]
                check[key] = list(dict.fromkeys(names))[:_LISTED_PARTS_MAX]
            if verdict.loser is not None:
                for key in ("outvoted", "blamed")[: 1 + self.blames(verdict)]:
                    check[key] = sorted({*check[key], verdict.loser.peer})

    def blames(self, verdict: WitnessVerdict) -> bool:
        return not (verdict.excuse or self._is_for_token or self._is_for_agent)

    def _limit(self, report: CheckReport) -> CheckReport:
        """An agent can write a command that tells machines apart. So, like a token, it can only
        have a seller checked more."""
        if not self._is_for_agent:
            return report
        return CheckReport(0, doubted=tuple(dict.fromkeys((*report.doubted, *report.blamed))))


def make_summary(finding: VoteFinding, detail: str) -> dict[str, Any]:
    """The field `check` of a job's summary, before its first check."""
    keys = "varying", "excused", "outvoted", "blamed", "versions"
    lists: dict[str, Any] = {key: [] for key in keys}
    return {"verdict": finding.value, "detail": detail, **lists, "checks": 0}


def _make_report(verdict: WitnessVerdict) -> CheckReport:
    sellers = {x: result for x, result in verdict.results.items() if x.peer}
    doubted = tuple(witness.peer for witness in verdict.doubted if witness.peer)
    if verdict.winner is None:
        return CheckReport(0, doubted=doubted)
    # A seller states its own run time, so the shorter one counts.
    weight = compute_check_weight(min(x.outcome.run_ms for x in verdict.results.values()) / 1_000)
    confirmed = verdict.sides if verdict.loser is None else set(sellers) - {verdict.loser}
    passed = {witness.peer: weight for witness in confirmed if witness.peer}
    losers = (verdict.loser.peer,) if verdict.loser else ()
    return CheckReport(0, passed, doubted, () if verdict.excuse else losers)


def _name_folder(verdict: WitnessVerdict, witness: Witness) -> str:
    word = re.sub(r"[^\w.-]+", "-", witness.name).strip("-.")
    return f"{list(verdict.results).index(witness) + 1}-{word}"


def _name_parts(parts: Sequence[DifferingPart]) -> list[str]:
    return list(dict.fromkeys(part.name for part in parts))


def _list_parts(parts: Sequence[DifferingPart]) -> str:
    names = _name_parts(parts)
    more = len(names) - _NAMED_PARTS_MAX
    return ", ".join(names[:_NAMED_PARTS_MAX]) + (f" and {more:,} more" if more > 0 else "")


def _describe_excused(verdict: WitnessVerdict) -> str:
    times = _list_parts([part for part in verdict.excused if part.looks_like_time])
    packaging = _list_parts([part for part in verdict.excused if not part.looks_like_time])
    phrases = packaging, times and f"what looks like a timing or a date: {times}"
    return ", and ".join(filter(None, phrases))


def _describe_unconfirmed(verdict: WitnessVerdict) -> str:
    varying = _list_parts(verdict.varying)
    phrases = varying and f"what varies from run to run: {varying}", _describe_excused(verdict)
    return "; and from ".join(filter(None, phrases))


def _describe_difference(verdict: WitnessVerdict) -> str:
    if (part := verdict.difference) is None:
        return "no two owners agree"
    return f"first in {part.name}" + (f" ({part.example})" if part.example else "")


def describe(verdict: WitnessVerdict) -> str:
    """One sentence about a verdict."""
    sides = " and ".join(witness.name for witness in verdict.sides)
    unconfirmed = _describe_unconfirmed(verdict)
    match verdict.finding:
        case VoteFinding.AGREE:
            return f"{sides} agree"
        case VoteFinding.AGREE_IN_PART:
            return f"{sides} agree, apart from {unconfirmed}"
        case VoteFinding.OUTVOTED:
            assert verdict.loser is not None
            others = " and ".join(x.name for x in verdict.results if x is not verdict.loser)
            line = (
                f"{verdict.loser.name} is outvoted by {others}, whose result is delivered."
                f" It differs {_describe_difference(verdict)}"
            )
            line += f". Nobody is blamed, since {verdict.excuse}" if verdict.excuse else ""
            return line + (f". The others agree apart from {unconfirmed}" if unconfirmed else "")
        case VoteFinding.DIFFER:
            why = "and nobody can tell why"
            if verdict.difference is not None and verdict.difference.looks_like_time:
                why = "which looks like a timing or a date, but may be a result"
            line = f"{sides} differ, {_describe_difference(verdict)}, {why}"
            return f"{line}; {verdict.obstacle}" if verdict.obstacle else line
        case VoteFinding.UNCHECKED:
            parts = f": {_list_parts(verdict.varying)}" if verdict.varying else ""
            return f"it could not be checked, since {verdict.obstacle}{parts}"
