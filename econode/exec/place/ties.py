"""Reads what a project's earlier jobs add to the choice of a seller.

A scan has to wait for that choice, so the project's size is that of an earlier run.
"""

import os
from collections.abc import Callable
from functools import partial

from econode.exec.folders.history import ProjectHistory, locate_history
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.held import HeldResults
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.link import NodeLink, get_token
from econode.exec.place.auction import Ties

_SIZE_TOPIC = "size"
_SIZE_STEP_BYTES = 1 << 20


def read_ties(
    link: NodeLink,
    consent: FolderConsent,
    open_project: Callable[[bytes], Project],
    predecessors_seller: str,
) -> Ties:
    """Raises Problem or OSError."""
    roots = (root for root in consent.list_roots() if locate_history(root).exists())
    projects = [open_project(os.fsencode(root)) for root in roots]
    sizes = (int(project.history.get(_SIZE_TOPIC) or 0) for project in projects)
    held = []
    for results in map(HeldResults, projects):
        results.complete_tokens(partial(_find_token, link))
        held += [x for x in results.list_all() if x.counts and results.is_own(x)]
    holder = max(held, key=lambda record: record.held_ns).seller if held else ""
    return Ties(consent.list_sellers(), max(sizes, default=0), holder, predecessors_seller)


def note_size(history: ProjectHistory, size: int) -> None:
    if abs(size - int(history.get(_SIZE_TOPIC) or 0)) > _SIZE_STEP_BYTES:
        history.put(_SIZE_TOPIC, {b"": b"%d" % size})


def _find_token(link: NodeLink, short_id: str) -> str:
    job = link.find_job(short_id)
    return get_token(job) if job else "unknown"  # it may have been a token's
