"""Chores (repeated actions) of the soak test: jobs, functions, files, calls, notes and polls."""

import random
import tempfile
from collections import Counter
from contextlib import suppress
from pathlib import Path

import econode
from devnet.soak.chores import WORDS, Chore
from devnet.soak.programs import SECONDS, connect
from devnet.soak.tally import Wrong
from devnet.soak.town import END_BYTES, SoakNode, SoakTown
from econode.outcomes import Done
from node.client.client import NodeClient
from node.client.http import explain
from node.extras.polls.routes import SHOW as SHOW_POLL
from node.problem import Problem

_SPACE = "soak"
_INPUTS = 200
_FILE_BYTES = 1 << 20
_PROBLEMS_OF_A_KILL = ("not-running", "timeout", "outcome-unknown")


def open_space(town: SoakTown) -> None:
    """Create a space (a shared memory of notes) on the first node, in which all nodes write."""
    with connect(town.first) as keeper:
        keeper.memory(_SPACE).create()
        for node in town.nodes[1:]:
            keeper.memory(_SPACE).allow(node.peer_id)
    for node in town.nodes[1:]:
        with connect(node) as member:
            member.memory(_SPACE).join(town.first.peer_id)


def resume_a_job(town: SoakTown, draw: random.Random) -> None:
    """Abandon a job after its first result, and resume it with its inputs in another order.

    A job outlasts several kills, so it is also resumed after each restart of its node.
    """
    key = draw.randbytes(8).hex()
    texts = [f"{key} {number}" for number in range(_INPUTS)]
    buyer = draw.choice(town.nodes)
    tasks: dict[object, str] = {}
    with connect(buyer) as node:
        _check_result(next(node.map("turn", texts, key=key, seconds=SECONDS)), tasks)
    while True:
        draw.shuffle(texts)
        pid = buyer.process.pid
        try:
            _finish_job(buyer, key, texts, tasks)
            return
        except Problem as problem:
            has_ended = not buyer.process.is_running() or buyer.process.pid != pid
            if not has_ended or problem.type not in _PROBLEMS_OF_A_KILL:
                raise
        buyer.wait(NodeClient.status, "its start after a kill")


def _finish_job(buyer: SoakNode, key: str, texts: list[str], tasks: dict[object, str]) -> None:
    answered = Counter[object]()
    with connect(buyer) as node:
        for done in node.map("turn", texts, key=key, seconds=SECONDS):
            _check_result(done, tasks)
            answered[done.input] += 1
    if answered != Counter(texts):
        raise Wrong(f"the job {key} did not give exactly one result for each input")


def _check_result(done: Done, tasks: dict[object, str]) -> None:
    """`tasks` has the task that first gave each input's result, and gains this one."""
    if done.result.decode()[::-1] != done.input:
        raise Wrong(f"task {done.result.task} gave the result of another input")
    first_task = tasks.setdefault(done.input, done.result.task)
    if done.result.task != first_task:
        raise Wrong(f"the input of task {first_task} was paid again")


def run_a_function(town: SoakTown, draw: random.Random) -> None:
    numbers = draw.sample(range(10**6), 8)
    node = econode.connect(draw.choice(town.nodes).home.path)
    with explain(), node, econode.Executor(local=0, node=node, seconds=SECONDS) as pool:
        squares = list(pool.map(pow, numbers, [2] * len(numbers)))
    if squares != [each * each for each in numbers]:
        raise Wrong(f"the squares of {numbers} are not {squares}")


def cut_a_file(town: SoakTown, draw: random.Random) -> None:
    data = draw.randbytes(_FILE_BYTES)
    with tempfile.TemporaryDirectory() as folder, connect(draw.choice(town.nodes)) as node:
        (path := Path(folder, "whole")).write_bytes(data)
        result = node.run("end", path, seconds=SECONDS)
        end = node.files.get(result.files[0], Path(folder, "end"), task=result.task).read_bytes()
        with suppress(econode.Refused):  # others' files cannot evict the node's own
            node.files.remove(node.files.put(path))
    if end != data[-END_BYTES:]:
        raise Wrong(f"task {result.task} returned another file")


def call_a_seller(town: SoakTown, draw: random.Random) -> None:
    with connect(draw.choice(town.nodes)) as node:
        for word in WORDS:
            if (answer := node.call("turn", word).decode()) != word[::-1]:
                raise Wrong(f"a call turned {word!r} into {answer!r}")


def pass_a_note(town: SoakTown, draw: random.Random) -> None:
    """Each writer replaces its own note, and another member reads the new one."""
    (writer, reader), text = draw.sample(town.nodes, 2), draw.randbytes(8).hex()
    with connect(writer) as node:
        node.memory(_SPACE).remember(text, key=writer.name)

    def has_arrived(_: object) -> bool:
        with connect(reader) as node:
            return text in [note.text for note in node.memory(_SPACE).get(writer.name)]

    reader.wait(has_arrived, f"the note of {writer.name}")


def hold_a_poll(town: SoakTown, draw: random.Random) -> None:
    opener, *voters = draw.sample(town.nodes, 4)
    options = [draw.choice(("yes", "no")) for _ in voters]
    with connect(opener) as node:
        poll = node.polls.open("Go on?", voters=[x.peer_id for x in voters], seconds=SECONDS)["id"]
    for voter, option in zip(voters, options, strict=True):
        voter.wait(lambda client: client.call(SHOW_POLL, poll=poll), f"poll {poll}")
        with connect(voter) as node:
            node.polls.vote(poll, option)
    opener.wait(lambda client: client.call(SHOW_POLL, poll=poll).state == "ended", f"end of {poll}")
    tally = opener.wait(lambda client: client.call(SHOW_POLL, poll=poll), f"poll {poll}").tally
    if tally != (options.count("yes"), options.count("no")):
        raise Wrong(f"poll {poll} counted {tally} for the ballots {options}")


SHARING: tuple[Chore, ...] = (resume_a_job, cut_a_file, call_a_seller, pass_a_note, hold_a_poll)
"""This file's chores, except `run_a_function`, which needs the extra `native` and its sandbox."""
