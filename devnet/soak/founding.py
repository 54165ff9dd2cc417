"""Grows the soak test's network as its owners would: with `up`, `invite` and `join` alone.

A volunteer gets its seat in the committee after a day of steady connection. So the nodes' clocks
begin a day in the past and then jump to the present, and the soak itself runs on the real clock.
"""

from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from devnet.bench.jobs.owners import BenchOwners
from devnet.bench.jobs.sites import Loopback
from protocols.membership.uptime import STEADY_MS
from protocols.pbft.committee import BYZANTINE_MEMBERS_MIN

_DAY_S = STEADY_MS // 1000 + 60
"""A day, and a margin."""


def grow_network(folder: Path, names: Sequence[str], shares: bool) -> dict[str, str]:
    """Make a home in `folder` for each name, and return the PeerIds by name. Raises Problem.

    The first owner founds the network. The next three join and volunteer, and the committee seats
    them by itself. The others join afterwards. If `shares`, all run each other's functions. Every
    node has stopped when the function returns.
    """
    site = Loopback(names)
    founder = names[0]
    members = names[:BYZANTINE_MEMBERS_MIN]
    latecomers = names[BYZANTINE_MEMBERS_MIN:]
    sharing = "--share" if shares else "--no-share"
    owners = BenchOwners(folder, names, site, ahead_s=-_DAY_S)

    def wait_started(name: str) -> None:
        owners.lab.wait_trading(name)
        owners.ids[name] = owners.lab.type(name, "id")["peer_id"]
        owners.lab.allow_all(name)

    def join(name: str, *options: str) -> None:
        line = owners.invite(founder)
        owners.lab.start(name, "join", line, sharing, *options, *site.list_options(name))
        wait_started(name)

    with closing(owners.lab):
        owners.switch_on(founder, sharing)
        wait_started(founder)
        for name in members[1:]:
            join(name, "--volunteer")
        owners.wait_applicants(members[1:], "admitted")
        owners.let_pass(_DAY_S)
        owners.wait_members(members)
        for name in latecomers:
            join(name)
    return owners.ids
