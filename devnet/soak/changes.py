"""Chores (repeated actions) of the soak test that change members and committees, or run queries."""

import json
import os
import random
import subprocess

from devnet.processes import build_environment
from devnet.soak.chores import Chore
from devnet.soak.tally import Wrong
from devnet.soak.town import SoakNode, SoakTown
from node.client.client import NodeClient
from node.machine.installation import make_command
from node.membership.seats.routes import ADMIT
from node.membership.seats.schemas import Admission
from node.problem import Problem
from node.routes import core as core_routes

SECOND = "work"
"""The name of the second committee."""
SHARE_BOND = 2_000
SHARE_FREE = 50_000
COMMAND_S_MAX = 900.0
"""How long a command may take: a check of the ledger reads everything that was ever ordered."""
QUESTIONS = (
    *("status", "peers", "doctor", "anomalies", "id", "dashboard", "config check", "config show"),
    *("genesis show", "committee list", "committee show main", "member list", "task list"),
    *("auction list", "market prices", "market halts", "market screens", "variable list"),
    *("stake show", "reputation top", "reputation show", "directory find", "data list soak"),
    *("evidence list", "ledger log", "upgrade status", "upgrade list"),
    *("stake show --committee work", "member list --committee work", "status --json"),
    *("actor list", "cell list", "graph list"),
)
"""Read-only commands, which any node must answer at any time."""
UNSURE = ("doctor", "config check")
"""The commands that exit with 1 when they report a problem, which is no failure here."""


def form_second(town: SoakTown) -> None:
    """Form a second committee of all nodes except the first."""
    nodes = town.nodes[1:]
    peers = [node.peer_id for node in nodes]
    proposed = nodes[0].ask(
        lambda c: c.form_committee(SECOND, peers, SHARE_BOND, SHARE_FREE, 120_000)
    )
    id_ = proposed.fact["committee"]
    for node in nodes:
        node.wait(lambda client: _knows(client, id_), f"{SECOND} is proposed")
        node.ask(lambda client: client.consent_committee(id_))
    for node in town.nodes:
        node.wait(lambda client: client.at(SECOND).status(), f"a place in {SECOND}")


def _knows(client: NodeClient, committee: str) -> bool:
    return any(each.id == committee for each in client.committees().committees)


def change_seats(town: SoakTown, draw: random.Random) -> None:
    """The members admit another account, which joins; if all are members, one leaves."""
    now = town.first.ask(lambda client: client.members())
    seated = {each.peer_id for each in now.members}
    waiting = [node for node in town.nodes if node.peer_id not in seated]
    if waiting:
        admission = Admission(applicant=waiting[0].peer_id)
        for member in town.nodes:
            if member.peer_id in seated:
                member.wait(lambda client: client.call(ADMIT, admission), "an admission")
        waiting[0].ask(lambda client: client.join_committee())
    else:
        draw.choice(town.nodes[1:]).ask(lambda client: client.call(core_routes.LEAVE))
    town.first.wait(lambda client: client.status().epoch > now.epoch, "another epoch")


def send_across(town: SoakTown, draw: random.Random) -> None:
    """Send credits to the other committee and wait until they arrive, or send some back."""
    payer, payee = draw.sample(town.nodes[1:], 2)
    source, target = draw.sample(["main", SECOND], 2)
    sent = payer.ask(lambda client: client.at(source).export(payee.peer_id, 25, target))

    def has_arrived(client: NodeClient) -> bool:
        return client.at(source).crossing(sent.operation).state == "imported"

    payer.wait(has_arrived, f"25 credits from {source} arrive in {target}")


def ask_around(town: SoakTown, draw: random.Random) -> None:
    """Run a few commands on some node."""
    node = draw.choice(town.nodes)
    for words in draw.sample(QUESTIONS, 3):
        type_command(node, *words.split(), unsure=words in UNSURE)


def prune(node: SoakNode, before: int) -> None:
    """Prune a node's ledger. Raises like `type_command`, but not if there is nothing to prune: a
    slow network may not have a certified state that old yet."""
    said = type_command(node, "ledger", "prune", "--before", str(before), "--json", unsure=True)
    error = json.loads(said).get("error")
    if error and not error["type"].endswith(":nothing-to-prune"):
        raise Problem("command-failed", error["detail"])


def type_command(node: SoakNode, *words: str, unsure: bool = False) -> str:
    """The output of `econode WORDS`. Raises Problem `command-failed`, and Wrong for a traceback."""
    try:
        done = subprocess.run(
            [*make_command("node.cli"), *words, "--home", str(node.home.path)],
            capture_output=True,
            stdin=subprocess.DEVNULL,
            env=build_environment(os.environ),
            timeout=COMMAND_S_MAX,
            check=False,
        )
    except subprocess.TimeoutExpired:
        text = f"econode {' '.join(words)} at {node.name} takes over {COMMAND_S_MAX:.0f} s"
        raise Wrong(text) from None
    said = done.stderr.decode(errors="replace")
    if "Traceback" in said:
        raise Wrong(f"econode {' '.join(words)} at {node.name}: {said[-2_000:]}")
    if done.returncode and not (unsure and done.returncode == 1):
        text = f"econode {' '.join(words)} at {node.name} ended with {done.returncode}: {said}"
        raise Problem("command-failed", text[:500])
    return done.stdout.decode(errors="replace")


CHANGES: tuple[Chore, ...] = (change_seats, send_across, ask_around)
