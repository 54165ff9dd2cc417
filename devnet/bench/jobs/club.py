"""The job `club`: the life of a group, by the commands of the manual.

After each step, the owners run a function and a paid call at each other, and their balances must
add up.
"""

import shutil
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import permutations
from pathlib import Path

import econode
from devnet.bench.jobs.batch import Progress
from devnet.bench.jobs.lab import Lab
from devnet.bench.jobs.result import Part
from node.client.client import connect
from node.home.folder import Home
from node.problem import Problem

ANN, BOB = NAMES = "ann", "bob"
GIFT = 100_000
TRADE_S_MAX = 180.0


def run_club(full: bool, directory: Path | None, progress: Progress) -> Iterator[Part]:
    """Both sizes are the same. Raises Problem where a command fails or a node does not come up."""
    progress("club: econode up, and econode join")
    with (
        tempfile.TemporaryDirectory(prefix="econode-jobs-", dir=directory) as folder,
        closing(Lab(Path(folder), NAMES)) as lab,
    ):
        lab.pair()
        for name in NAMES:
            lab.peer_ids[name] = lab.type(name, "id")["peer_id"]
            _serve(lab, name)
        for title, step in (("asks for a seat", _ask_for_seat), ("restore", _lose_disk)):
            progress(f"club, {title}")
            yield _run_step(lab, title, step)


def _ask_for_seat(lab: Lab) -> list[str]:
    """Bob asks for a seat, and goes offline for a while. Ann's network must go on."""
    faults = []
    try:
        with closing(connect(Home(lab.folder / BOB))) as client:
            client.join_committee()
        faults.append("Bob got a seat without Ann's consent")
    except Problem as problem:
        if problem.type != "seat-awaited":
            raise
    applicants = lab.type(ANN, "member", "list")["applicants"]
    if applicants != [{"peer_id": lab.peer_ids[BOB], "state": "waiting"}]:
        faults.append("Ann does not see Bob's request")
    lab.stop(BOB)
    lab.type(ANN, "stake", "transfer", lab.peer_ids[BOB], "1")
    _return(lab, BOB)
    return faults


def _lose_disk(lab: Lab) -> list[str]:
    """Ann backs up, pays Bob, loses her disk, and restores the backup. Bob must keep the gift."""
    backup = str(lab.folder / "ann.backup")
    lab.type(ANN, "ledger", "backup", backup, "--with-key")
    paid = lab.type(ANN, "stake", "transfer", lab.peer_ids[BOB], str(GIFT))
    lab.wait_position(BOB, paid["position"])
    lab.kill(ANN)
    del lab.sellers[ANN]
    shutil.rmtree(lab.folder / ANN)
    lab.type(ANN, "ledger", "restore", backup)
    _return(lab, ANN)
    with lab.connect(ANN) as node:
        entry = node.ask("GET", "/v1/facts", params={"from": paid["position"]})["entries"][0]
    return [] if paid["fact"] in entry["facts"] else ["Ann's payment to Bob is lost"]


def _serve(lab: Lab, name: str) -> None:
    lab.serve(name, "--command", "wc -w", "--name", f"count-{name}")


def _return(lab: Lab, name: str) -> None:
    lab.start(name, "up")
    lab.wait_trading(name)
    _serve(lab, name)


def _run_step(lab: Lab, title: str, step: Callable[[Lab], list[str]]) -> Part:
    """`least_s` is the step alone, without the trade after it."""
    began_s = time.monotonic()
    faults = step(lab)
    step_s = time.monotonic() - began_s
    trades = [_trade(lab, buyer, seller) for buyer, seller in permutations(NAMES)]
    seconds, burned = time.monotonic() - began_s, lab.count_burned()
    failures = [failure for _, failed in trades for failure in failed]
    faults += [*failures, *_check_ledgers(lab), *[f"{burned} credits burned"] * bool(burned)]
    return Part(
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


def _trade(lab: Lab, buyer: str, seller: str) -> tuple[int, list[str]]:
    """A function and a call on the seller's machine: what the function cost, and the failures."""
    lab.wait_offer(buyer, "native", lab.peer_ids[seller])
    lab.wait_offer(buyer, f"count-{seller}", lab.peer_ids[seller])
    base = time.time_ns()  # no cache may know the result
    with econode.Executor(node=lab.connect(buyer), local=0) as pool:
        power = pool.submit(pow, base, 2).result(TRADE_S_MAX)
    with lab.connect(buyer) as node:
        words = node.call(f"count-{seller}", "one two three")
    failures = [f"{buyer}'s function gave {power}"] * (power != base * base)
    failures += [f"{buyer}'s call gave {words!r}"] * (words.strip() != b"3")
    return pool.spent, failures


def _check_ledgers(lab: Lab) -> list[str]:
    """At one position all owners must see the same balances, and these must add up."""
    deadline_s = time.monotonic() + TRADE_S_MAX
    while True:
        stakes = [lab.type(name, "stake", "show") for name in NAMES]
        if len({each["position"] for each in stakes}) == 1 or time.monotonic() > deadline_s:
            break
    faults = ["the owners see different balances"] * any(each != stakes[0] for each in stakes)
    faults += ["the balances do not add up"] * (not all(each["conserved"] for each in stakes))
    alarms = ((name, lab.type(name, "status")["alarms"]) for name in NAMES)
    return faults + [f"{name}: {alarm}" for name, found in alarms for alarm in found]
