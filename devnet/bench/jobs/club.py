"""The benchmark scenario `club`: five node owners run a network with the manual's commands.

After each step, the owners who are online run a function and a paid call at each other, and their
balances must add up. In the end the network works without its founder.

A seat is a membership in the committee, which orders the ledger. An account that volunteers becomes
a member only once the members have admitted it and it has been online for a day.
"""

import shutil
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing, nullcontext
from pathlib import Path

from devnet.bench.jobs.batch import Progress
from devnet.bench.jobs.functions import require
from devnet.bench.jobs.owners import BenchOwners
from devnet.bench.jobs.result import ScenarioPart
from devnet.bench.jobs.sites import Loopback, open_routers
from node.home.folder import Home
from protocols.membership.uptime import SILENT_MS, STEADY_MS

ANN, BOB, CY, DI, EVE = NAMES = "ann", "bob", "cy", "di", "eve"
REACHABLE = ANN, CY
"""The owners whose NAT routers forward a port, so that others can dial them.

Bob's router does not. So Ann cannot dial him after her address changes, and Eve, whom he invites,
must connect to Cy instead.
"""
GIFT = 100_000
_MARGIN_S = 60


def run_club(full: bool, directory: Path | None, progress: Progress) -> Iterator[ScenarioPart]:
    """Run the scenario's steps, and yield the outcome of each.

    With `full`, each owner is behind a NAT router, and buys from every other. Raises Problem if
    this machine cannot simulate routers, a command fails, or a node does not do what the manual
    says.
    """
    require()
    steps = {
        "asks for a seat": _ask_for_seat,
        "restore": _lose_disk,
        "new address": _move,
        "lone founder off": _work_without_founder,
        "four members": _grow,
        "founder off": _join_without_founder,
        "founder replaced": _replace_founder,
    }
    with tempfile.TemporaryDirectory(prefix="econode-jobs-", dir=directory) as name:
        folder = Path(name)
        opened = open_routers(NAMES, REACHABLE, folder) if full else nullcontext(Loopback(NAMES))
        with opened as site, closing((owners := BenchOwners(folder, NAMES, site)).lab):
            for title, step in steps.items():
                progress(f"club, {title}")
                yield _run_step(owners, title, step, is_ring=not full)


def _ask_for_seat(owners: BenchOwners) -> list[str]:
    """Ann runs `up`, and Bob joins. He asks for a seat, and goes offline for a while.

    He must remain a candidate, without a seat: a committee of two would stop whenever he is
    offline.
    """
    lab = owners.lab
    owners.join(BOB, owners.found())
    owners.open_shop(BOB)
    lab.type(BOB, "member", "join")
    owners.wait_applicants([BOB], "admitted")
    lab.stop(BOB)
    lab.type(ANN, "stake", "transfer", owners.ids[BOB], "1")
    owners.switch_on(BOB)
    owners.open_shop(BOB)
    if lab.type(ANN, "member", "list")["n"] == 1:
        return []
    return ["Bob was seated alone"]


def _lose_disk(owners: BenchOwners) -> list[str]:
    """Ann backs up, pays Bob, loses her disk, and restores the backup. Bob must keep the gift."""
    lab = owners.lab
    backup = str(lab.folder / "ann.backup")
    lab.type(ANN, "ledger", "backup", backup, "--with-key")
    paid = lab.type(ANN, "stake", "transfer", owners.ids[BOB], str(GIFT))
    lab.wait_position(BOB, paid["position"])
    lab.kill(ANN)
    del lab.sellers[ANN]
    shutil.rmtree(lab.folder / ANN)
    lab.type(ANN, "ledger", "restore", backup)
    owners.switch_on(ANN)
    owners.open_shop(ANN)
    with lab.visit(ANN) as node:
        entry = node.ask("GET", "/v1/facts", params={"from": paid["position"]})["entries"][0]
    if paid["fact"] in entry["facts"]:
        return []
    return ["Ann's payment to Bob is lost"]


def _move(owners: BenchOwners) -> list[str]:
    """Ann's address changes. Her node dials Bob's; where it cannot, she sends him an invitation."""
    lab = owners.lab
    lab.stop(ANN)
    owners.site.move(ANN, Home(lab.folder / ANN))
    owners.switch_on(ANN)
    owners.open_shop(ANN)
    if BOB not in owners.site.reachable:
        lab.type(BOB, "join", owners.invite(ANN))
    lab.wait_position(BOB, lab.type(ANN, "stake", "transfer", owners.ids[BOB], "1")["position"])
    return []


def _work_without_founder(owners: BenchOwners) -> list[str]:
    """Cy joins and volunteers, and Bob buys from her once. Then Ann, still the only member,
    switches her machine off. Bob begins a new job on Cy's machine, and finishes it."""
    lab = owners.lab
    owners.join(CY, owners.invite(ANN), "--volunteer")
    owners.open_shop(CY)
    failures = owners.trade(BOB, CY)[1]
    lab.stop(ANN)
    owners.wait_status(BOB, lambda now: not now["trading"]["works"], "notice that Ann is off")
    failures += owners.trade(BOB, CY)[1]
    owners.switch_on(ANN)
    owners.open_shop(ANN)
    for name in (BOB, CY):
        lab.wait_trading(name)
    return failures


def _grow(owners: BenchOwners) -> list[str]:
    """Di joins and volunteers. A day later she, Cy and Bob are members, and the network needs no
    single node."""
    owners.join(DI, owners.invite(ANN), "--volunteer")
    owners.open_shop(DI)
    owners.wait_applicants([BOB, CY, DI], "admitted")
    owners.wait_reliance([ANN])
    owners.let_pass(STEADY_MS // 1000 + _MARGIN_S)
    owners.wait_members([ANN, BOB, CY, DI])
    owners.wait_reliance([])
    return []


def _join_without_founder(owners: BenchOwners) -> list[str]:
    """Ann's machine is off. Eve joins by Bob's invitation, and volunteers."""
    owners.lab.stop(ANN)
    owners.join(EVE, owners.invite(BOB), "--volunteer")
    owners.open_shop(EVE)
    owners.wait_applicants([EVE], "waiting")
    owners.wait_reliance([BOB, CY, DI])
    return []


def _replace_founder(owners: BenchOwners) -> list[str]:
    """Ann never returns. The members admit Eve after her day online, and give her Ann's seat after
    three days of Ann's silence. Ann keeps her credits."""
    before = owners.count_credits(ANN, BOB)
    owners.let_pass(STEADY_MS // 1000 + _MARGIN_S)
    owners.wait_applicants([EVE], "admitted")
    owners.wait_members([ANN, BOB, CY, DI])
    owners.let_pass((SILENT_MS - STEADY_MS) // 1000)
    owners.wait_members([BOB, CY, DI, EVE])
    dialled = [name for name in owners.list_online() if name in owners.site.reachable]
    owners.wait_reliance(dialled if len(dialled) == 1 else [])
    after = owners.count_credits(ANN, EVE)
    return [f"Ann had {before} credits, and has {after}"] * (after < before)


def _run_step(
    owners: BenchOwners, title: str, step: Callable[[BenchOwners], list[str]], is_ring: bool
) -> ScenarioPart:
    """Run a step, let the owners trade, and check their balances.

    In the returned part, `least_s` is the time of the step alone.
    """
    began_s = time.monotonic()
    faults = step(owners)
    step_s = time.monotonic() - began_s
    trades = [owners.trade(buyer, seller) for buyer, seller in owners.list_trades(is_ring)]
    seconds = time.monotonic() - began_s
    burned, ledger_faults = owners.audit()
    failures = [failure for _, failed in trades for failure in failed]
    faults += [*failures, *ledger_faults, *(f"credits burned: {x}" for x in owners.list_burns())]
    faults += [f"{burned} credits burned in all"] * bool(burned)
    return ScenarioPart(
        job="club",
        name=title,
        tasks=2 * len(trades),
        seconds=seconds,
        least_s=step_s,
        cost=sum(cost for cost, _ in trades),
        failed=len(failures),
        burned=burned,
        faults=tuple(faults),
    )
