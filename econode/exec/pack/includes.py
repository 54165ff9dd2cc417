"""Lets a command find included files where it does at home, and gives it this machine's zone."""

import os
from contextlib import suppress

from econode.exec.folders.scope import is_within
from econode.exec.folders.sending.shipment import Shipment
from econode.exec.formats.container_paths import find_mount_obstacle, is_system_path
from econode.exec.formats.messages import INCLUDED_MOUNTS_MAX
from econode.machine.cache_folder import find_model_cache, find_user_cache, read_path_variable
from econode.problem import Problem
from econode.project.environment_secrets import Secrets, is_secret_variable
from econode.project.ignoring import IGNORE_FILE
from econode.text.wording import flag

_CACHE_VARIABLES = (
    *("HF_DATASETS_CACHE", "SENTENCE_TRANSFORMERS_HOME", "TORCH_HOME", "NLTK_DATA"),
    *("TIKTOKEN_CACHE_DIR", "SCIKIT_LEARN_DATA", "TFDS_DATA_DIR", "KERAS_HOME"),
)
_LOCAL_ZONE = "/etc/localtime"
_ZONES = "/usr/share/zoneinfo"


def list_mounts(shipment: Shipment) -> tuple[tuple[bytes, bytes], ...]:
    """Each included path of the manifest, with each place where it appears. Raises Problem."""
    if not shipment.scan.included:
        return ()
    home = os.path.abspath(os.path.expanduser(b"~"))
    sources = {}
    for path in shipment.scope.list_outside_includes():
        if path not in shipment.scan.included:
            continue  # a notice says why
        if is_within(path, b"/etc") or is_system_path(os.fsdecode(path)):
            remedy = flag("--system") + " sends your system. An edited setting then also needs a"
            remedy += f" line !NAME in a file {IGNORE_FILE} beside it"
            detail = f"expected a path apart from the system, got {os.fsdecode(path)!r}"
            raise Problem("invalid-request", detail, where=flag("--include"), remedy=remedy)
        if obstacle := find_mount_obstacle(os.fsdecode(path)):
            raise Problem("invalid-request", obstacle, where=flag("--include"))
        sources[path] = path
        # The container has a home directory of its own.
        for folder, there in ((home, b"~"), (find_user_cache(), b"~/.cache")):
            if is_within(path, folder):
                sources[there + path.removeprefix(folder.rstrip(b"/"))] = path
    if outer_git := shipment.git.outer_git:
        sources[outer_git] = outer_git
    if len(sources) > INCLUDED_MOUNTS_MAX:
        detail = f"expected at most {INCLUDED_MOUNTS_MAX} places, got {len(sources)}"
        raise Problem(
            "too-large", detail, where=flag("--include"), remedy="name a folder above them"
        )
    return tuple((path[1:], target) for target, path in sources.items())


def list_cache_variables(shipment: Shipment) -> dict[str, str]:
    """The variables that lead libraries to the included caches."""
    caches = {name: read_path_variable(name) for name in _CACHE_VARIABLES}
    caches["HF_HUB_CACHE"] = find_model_cache()
    included = shipment.scan.included
    variables = {name: os.fsdecode(path) for name, path in caches.items() if path in included}
    if "HF_HUB_CACHE" in variables:  # it is read-only, so no newer version could be stored
        variables["HF_HUB_OFFLINE"] = "1"
    return variables


def read_zone_rule(name: str) -> str:
    """The present rule, in POSIX's form, of a zone or a zone's file; empty if there is none."""
    with suppress(OSError), open(os.path.join(_ZONES, name), "rb") as file:
        content = file.read(1 << 20)
        if content.startswith(b"TZif") and content.endswith(b"\n"):
            return content.split(b"\n")[-2][:200].decode("ascii", "ignore")
    return ""


def read_time_zone(variable: str | None) -> tuple[str, str]:
    """A value for TZ that works elsewhere, and the zone's present rule."""
    name = _LOCAL_ZONE if variable is None else variable.removeprefix(":")
    rule = read_zone_rule(name)
    if name.startswith("/"):
        name = os.path.realpath(name).partition("/zoneinfo/")[2] or rule or "UTC0"
    elif not rule and is_secret_variable("TZ", name, Secrets(os.environ)):
        name = "UTC0"  # as the C library reads a value that names no zone
    return name, rule
