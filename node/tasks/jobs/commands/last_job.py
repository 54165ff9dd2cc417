"""Finds the job that a command means if its user names none."""

from contextlib import closing
from pathlib import Path

from econode.exec.folders.history import ProjectHistory, locate_history
from node.commands.common import open_client, shorten
from node.problem import Problem
from node.tasks.jobs.routes import LIST


def find_last_job(home: Path | None) -> str:
    """The id of the own newest job of the project around the current folder. Raises Problem.

    The user's own record says which jobs are the project's, since any token can name a folder.
    """
    folder = Path.cwd()
    short_ids = _list_project_jobs(folder)
    cursor = None
    with open_client(home) as client:
        while short_ids:
            page = client.call(LIST, cursor=cursor)
            for job in page.jobs:
                if shorten(job.id) in short_ids and not job.foreign:
                    return job.id
            if (cursor := page.next) is None:
                break
    detail = f"this node knows no job of yours in a project at {folder}"
    raise Problem("not-found", detail, remedy="give a job's id; see `econode job list`")


def _list_project_jobs(folder: Path) -> set[str]:
    """The short ids of the jobs of the innermost project that has any."""
    for root in map(str, (folder, *folder.parents)):
        if locate_history(root).exists():
            with closing(ProjectHistory(root)) as history:
                if topics := history.list_topics("job " + 12 * "[0-9a-f]"):
                    return {topic.split()[1] for topic in topics}
    return set()
