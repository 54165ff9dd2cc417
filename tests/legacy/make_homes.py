"""Runs a network of the checked-out program, and keeps its homes as `homes/COMMIT.tar.xz`.

    python -m tests.legacy.make_homes COMMIT

Run it once for each new version of the rules, and never replace an archive. The homes are those of
four members and a light buyer. Their keys are of no other use.
"""

import json
import sqlite3
import sys
import tarfile
from contextlib import closing, suppress
from pathlib import Path

import msgspec

import econode
from devnet.bench.jobs.lab import Lab, open_lab
from devnet.manifest import choose_ports
from econode.client.transport import finish
from econode.node import Node
from econode.tasks.scheduler import TaskAllowance
from econode.work import make_feeder
from node.home.folder import Home
from protocols.genesis import Parameters
from tests.waiting import wait_until

FOLDER = Path(__file__).with_name("homes")
MEMBERS = ("ada", "ben", "cleo", "dan")
LIGHT = "light"
KEPT = ("node.key", "api.token", "genesis.json", "config.toml", "blobs", "files", "*.sqlite3")
CHECKS = ({}, {"checks": "spot"}, {"tolerance": 1e-6}, {"checks": "spot", "tolerance": 1e-6})
ECHO = """read -r line
case $line in
  bad) exit 2;;
  wait*) touch {folder}/$line; until [ -e {folder}/go ]; do sleep 1; done;;
  close) echo 1.00000000{number};;
  far) echo {number}.5;;
  lie*) echo $(({number} / 3));;
  *) echo $line;;
esac"""
"""Returns its input, except that members differ on some words, and others keep a task open."""


def configure(lab: Lab) -> None:
    lab.environment["ECONODE_AGENT_WORKERS"] = "8"
    lab.environment["ECONODE_AGENT_PRICE_PER_RUN_SECOND"] = "20"
    parameters = Parameters(checkpoint_batches=10)  # a snapshot every 50 batches
    for number, name in enumerate(MEMBERS):
        home = Home(lab.folder / name)
        home.write_genesis(msgspec.structs.replace(home.load_genesis(), parameters=parameters))
        echo = ["sh", "-c", ECHO.format(number=number, folder=lab.folder)]
        targets = {
            "echo": echo,
            "again": echo,
            "copy": ["cp", "{input}", "{output}"],
        }
        with (lab.folder / name / "config.toml").open("a") as config:
            for capability, target in targets.items():
                config.write(f'\n[[capability]]\nname = "{capability}"\nkind = "command"\n')
                config.write(f'verification = "exact"\ntarget = {json.dumps(target)}\n')


def open_pack(node: Node, inputs: list[str], terms: dict) -> str:
    """Unlike `map`, this packs whatever the machine's speed."""
    feeder = make_feeder(node._caller, "echo", inputs, terms, None)
    (parcel,) = finish(feeder.advance(TaskAllowance(1, len(inputs), 10_000)))
    return parcel.task


def buy_singles(node: Node, file: Path) -> None:
    assert node.run("copy", file).files
    node.run("echo", "secret", sealed=True)
    node.run("echo", "needy", needs={"cores": 1})
    node.run("echo", "close", tolerance=1e-6)
    with suppress(econode.NotReproducible):
        node.run("echo", "far", tolerance=1e-6)
    with suppress(econode.InputRejected):
        node.run("echo", "bad")


def decide(lab: Lab) -> None:
    """Leave a poll, a proposal, an allowance and a tab open, and a parameter changed."""
    ada, ben, cleo, _ = MEMBERS
    for name in (ada, ben, cleo):
        lab.type(name, "rules", "propose", "bonus_ppm=60000")
    lab.type(ada, "rules", "propose", "operation_fee=2")
    lab.type(ben, "allowance", "set", lab.peer_ids[ada], "20", "--every", "1d")
    lab.type(cleo, "poll", "delegate", lab.peer_ids[ada])
    lab.type(ada, "poll", "open", "Well?", "--options", "yes,no", "--for", "1d")
    with lab.connect(LIGHT) as node:
        node.call("again", "called")


def find_snapshot(lab: Lab) -> int:
    with closing(sqlite3.connect(lab.folder / MEMBERS[0] / "ledger.sqlite3")) as ledger:
        return ledger.execute("SELECT coalesce(max(position), 0) FROM snapshots").fetchone()[0]


def work(lab: Lab) -> None:
    (file := lab.folder / "words.txt").write_text("to be or not to be\n" * 20_000)
    with lab.connect() as node:  # these come first, since the first snapshot is kept
        inputs = [*map(str, range(6)), "bad"]
        packs = [open_pack(node, [*inputs, f"wait{n}"], terms) for n, terms in enumerate(CHECKS)]
        try:
            wait_until(lambda: len([*lab.folder.glob("wait*")]) == len(packs), "packs run", 120)
            sealed = node.submit("echo", "wait-sealed", sealed=True)
            before = find_snapshot(lab)
            while find_snapshot(lab) == before:
                node.run("copy", file, needs={"cores": 1})
        finally:
            (lab.folder / "go").touch()
        node.wait(sealed)
        decide(lab)
        for pack in packs:
            node.wait(f"{pack}.0")
        with lab.connect(LIGHT) as light:
            buy_singles(light, file)
        for terms, items in ((CHECKS[2], 4), (CHECKS[1], 40)):  # the last member lies
            for pack in [open_pack(node, [f"lie{n}"] * items, terms) for n in range(4)]:
                node.wait(f"{pack}.0")
        list(node.map("again", [f"lie{number}" for number in range(8)]))
        assert lab.count_burned(), "the last member was not fined"
    with lab.connect(LIGHT) as node:
        node.run("echo", "last")


def main(commit: str) -> None:
    with open_lab(MEMBERS, None, configure) as lab:
        line = lab.type(MEMBERS[1], "invite", "--light")["line"]
        address = f"/ip4/127.0.0.1/tcp/{choose_ports(1)[0]}"
        lab.type(LIGHT, "join", line, "--listen", address, "--no-start")
        lab.start(LIGHT)
        lab.wait_linked(LIGHT)
        lab.wait_offers(3 * len(MEMBERS))
        work(lab)
        lab.close()
        for path in lab.folder.glob("*/*.sqlite3"):
            with closing(sqlite3.connect(path)) as database:
                database.execute("VACUUM")
        with tarfile.open(FOLDER / f"{commit}.tar.xz", "x:xz") as tar:
            for pattern in KEPT:
                for path in sorted(lab.folder.glob(f"*/{pattern}")):
                    tar.add(path, path.relative_to(lab.folder))


if __name__ == "__main__":
    main(*sys.argv[1:])
