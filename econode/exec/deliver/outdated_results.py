"""Explains why a command that has succeeded does not exit with 0: old files would pass for its
results."""

import os

from econode.exec.folders.baseline import load_terms
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.approvals import find_place
from econode.exec.folders.receiving.held import HeldChange
from econode.exec.folders.receiving.outdated import OutdatedFiles
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.exec.path_names import NAMES_SHOWN, PathNames
from econode.problem import Problem
from econode.project.filtering import RESULTS_FOLDER


def explain_outdated(
    project: Project, job: str, names: PathNames, report: DeliveryReport
) -> tuple[Problem, list[HeldChange]] | None:
    """The problem, and the held changes whose acceptance would help.

    None if every later step finds the job's results, or misses them.
    """
    terms = load_terms(project.history, job)
    files = OutdatedFiles(project, terms)
    inside = files.list_inside(report.held)
    outside = files.list_outside(dict.fromkeys(report.discarded) | report.outside)
    if not (inside or outside):
        return None
    advice = []
    if outside:
        advice.append("Let the command write into the project, or delete the old files")
        if report.outside:
            saved = names.show(f"{RESULTS_FOLDER}/{job}".encode())
            advice[-1] += f"; the new ones are in {saved}"
    places = sorted({find_place(path, terms.working_folder) for path in inside} | outside)
    arguments = " ".join(map(names.quote, places)) if len(places) <= NAMES_SHOWN else "PATH..."
    advice.append(f"If you never need them here: econode job fetch {job} --leave {arguments}")
    detail = "this counts as a failure, since old files here would pass for these results: "
    detail += names.summarize(inside | outside)
    where = os.fsdecode(min(inside or outside))
    units = {held.unit for held in report.held if held.entry.path in inside}
    problem = Problem("undelivered", detail, where=where, remedy=". ".join(advice))
    return problem, [held for held in report.held if held.unit in units]
