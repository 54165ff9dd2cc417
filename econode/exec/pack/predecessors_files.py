"""Refuses a follower that would start without a file that a job before it has left."""

import os
from collections.abc import Collection

from econode.exec.path_names import PathNames
from econode.folders.following import find_lacking
from econode.folders.held import get_job
from econode.folders.shipment import Shipment
from econode.problem import Problem
from econode.project.filtering import RESULTS_FOLDER
from econode.text.wording import flag


def require_all(shipment: Shipment, job: str, awaited: Collection[str]) -> None:
    """The `awaited` jobs hand their files on by themselves. Raises Problem or OSError."""
    if (held := find_lacking(shipment, job, awaited)) is None:
        return
    names = PathNames(shipment.scope.root, shipment.scope.working_folder)
    earlier = get_job(held.run)
    detail = f"this job would lack {names.show(held.entry.path)}, which job {earlier} has left held"
    place = names.quote(held.entry.path) if held.reason.needs_name else names.quote(b"")
    folder = names.show(os.fsencode(f"{RESULTS_FOLDER}/{earlier}"))
    remedy = f"take it by `econode job fetch {earlier} --accept {place}`, or delete {folder}"
    raise Problem("invalid-request", detail, where=flag("--after"), remedy=remedy)
