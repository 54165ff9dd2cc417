"""Manages this process's limit on open files and sockets, and keeps a reserve for the node itself.

A node dies if it cannot open a database, a log or a blob, whereas a connection or a job can wait.
So while few descriptors are left, new requests wait. Clients of the local API are held back first,
then connecting peers, and last the runs of tasks.
"""

import os
import resource
import sys
import time

import trio

LIMIT_MAX = 65_536
"""The highest limit that the node requests; it has no use for more."""
KEPT_SHARE, KEPT_MAX = 4, 256
"""The node's reserve is a quarter of the limit, but at most KEPT_MAX descriptors."""
_MACOS_LIMIT_MAX = 10_240
_OWN_FILES = 1_024
_SPARE_DIVISOR = 8
LOOK_SECONDS = 0.1
"""The interval at which a waiting request counts the free descriptors again."""
TOLD_SECONDS = 60.0
"""How long the alarm stays on after a shortage."""

_last_shortage_at = float("-inf")


def raise_limit() -> None:
    """Raise the limit on open files as far as the system allows, up to LIMIT_MAX."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = LIMIT_MAX if hard == resource.RLIM_INFINITY else min(hard, LIMIT_MAX)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
        except ValueError:  # macOS states a higher limit than it grants
            resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, _MACOS_LIMIT_MAX), hard))


def count_spare() -> int:
    """The number of descriptors that long-lived connections may hold without starving members,
    clients or work.

    That is all beyond the first 1,024, and at least an eighth of the limit.
    """
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    if limit == resource.RLIM_INFINITY:
        return LIMIT_MAX
    return max(limit - _OWN_FILES, limit // _SPARE_DIVISOR)


def has_room(kept: float = 0.5) -> bool:
    """Whether the free descriptors exceed `kept` times the node's reserve.

    A shortage is recorded for `list_alarms`.
    """
    global _last_shortage_at
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    if limit == resource.RLIM_INFINITY:
        return True
    try:
        # Since 6.2, Linux reports the number of open descriptors as this folder's size.
        reported_count = os.stat("/dev/fd").st_size if sys.platform == "linux" else 0
        open_count = reported_count or len(os.listdir("/dev/fd"))
    except FileNotFoundError:  # this system does not list descriptors
        return True
    except OSError:  # no descriptor is left, even for the listing
        open_count = limit
    reserve = min(KEPT_MAX, limit // KEPT_SHARE)
    if limit - open_count > kept * reserve:
        return True
    _last_shortage_at = time.monotonic()
    return False


async def wait_for_room(kept: float = 0.5) -> None:
    """Wait until `has_room(kept)` is true."""
    while not has_room(kept):
        await trio.sleep(LOOK_SECONDS)


def list_alarms() -> list[str]:
    """The alarm for the node's owner if descriptors were scarce recently; else an empty list."""
    if time.monotonic() - _last_shortage_at > TOLD_SECONDS:
        return []
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    alarm = (
        f"connections and work are delayed, because this node may have only {limit} files and"
        " sockets open: close some, or raise the limit (ulimit -n; LimitNOFILE= of a service)"
    )
    return [alarm]
