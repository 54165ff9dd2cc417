"""Measures search in a space (a shared memory of notes), through the APIs of real nodes.

It reports recall, speed, and the effect of misleading notes that one node plants. There are four
nodes: the keeper creates each space, the member searches it, the planter adds the misleading notes,
and the newcomer joins late.
"""

import json
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import UTC, datetime
from functools import partial
from itertools import cycle, islice, takewhile
from pathlib import Path
from statistics import fmean, quantiles
from typing import Any

from devnet.bench.jobs.lab import Lab, open_lab
from devnet.bench.report import BenchReport, FigureRecorder
from econode.node import BlockingMemory, Node
from node.problem import Problem

_NAMES = ("keeper", "member", "planter", "newcomer")
_PLANTED = 20
_SEARCHES = 100
_TRANSFERS = 20
_WAIT_S_MAX = 600.0
_Spaces = list[BlockingMemory]


def measure_memory(
    data: Path, notes: int, sets_max: int | None, directory: Path | None, model: str | None = None
) -> BenchReport:
    """Run the benchmark on the file `data`, which has `sets` of `notes` and `questions`.

    docs/reference/memory.md has its format. The member who searches installs the embedding `model`.
    Raises Problem.
    """
    try:
        sets = json.loads(data.read_bytes())["sets"]
        planted = sets[0]
    except (OSError, ValueError, LookupError, TypeError) as error:
        detail = f"expected JSON with `sets` of notes and questions: {error!r}"
        raise Problem("bench-memory", detail, where=str(data)) from None
    recorder = FigureRecorder(
        "memory", {"data": data.name, "notes": notes, "model": model or "none"}
    )
    with open_lab(_NAMES, directory) as lab, ExitStack() as stack:
        nodes = [stack.enter_context(lab.connect(name)) for name in _NAMES]
        if model is not None:
            lab.type(_NAMES[1], "memory", "model", model)
        recalls = defaultdict[str, list[float]](list)
        for number, each in enumerate(sets[:sets_max]):
            spaces = _share(lab, [node.memory(f"set-{number}") for node in nodes])
            ids = spaces[0].remember_all(map(_draft, each["notes"]), copies=1)
            names = dict(zip(ids, (note["id"] for note in each["notes"]), strict=True))
            if model is not None:
                _wait(lambda: nodes[1].ask("GET", "/v1/memory/model")["waiting"] == 0)
            found = _ask(spaces[1], each["questions"], names)
            recalls[each["group"]] += found
            if each is planted:
                recorder.add("recall at 10, first set", "", [fmean(found)])
                _plant(lab, spaces, each["questions"], names, recorder)
            for space in spaces[:2]:
                space.leave()
            if len({note.get("speaker") for note in each["notes"]}) > 1:
                spaces = _share(lab, [node.memory(f"owners-{number}") for node in nodes])
                names = _write_by_speakers(spaces[:2], each["notes"])
                if model is not None:
                    _wait(lambda: nodes[1].ask("GET", "/v1/memory/model")["waiting"] == 0)
                found = _ask(spaces[1], each["questions"], names)
                recalls[f"{each['group']}, each speaker another owner"] += found
        for group, found in recalls.items():
            recorder.add(f"recall at 10, {group}", "", [fmean(found)])
        if notes:
            alike = [each for each in sets if each["group"] == planted["group"]]
            spaces = _share(lab, [node.memory("large") for node in nodes])
            _fill(lab, spaces, alike, notes, recorder)
            _time_listings(lab, nodes[0], notes, recorder)
    return recorder.finish()


def _share(lab: Lab, spaces: _Spaces) -> _Spaces:
    spaces[0].create()
    _admit(lab, spaces, 1)
    return spaces


def _admit(lab: Lab, spaces: _Spaces, who: int) -> None:
    spaces[0].allow(lab.peer_ids[_NAMES[who]])
    spaces[who].join(lab.peer_ids[_NAMES[0]])
    _wait(lambda: spaces[who].status()["role"] == "writer")


def _draft(note: dict[str, str], copy: int = 0) -> dict[str, Any]:
    when = datetime.fromisoformat(note["time"]).replace(tzinfo=UTC) if "time" in note else None
    given = {"text": note["text"], "speaker": note.get("speaker"), "valid_from": when}
    return given | {"thread": f"{note['thread']}/{copy}"}


def _write_by_speakers(spaces: _Spaces, notes: list[dict[str, str]]) -> dict[str, str]:
    """Write a conversation's notes in order, dividing its speakers among the nodes of `spaces`.

    Returns each note's id in the data, by its id in the space.
    """
    owners = dict(zip(dict.fromkeys(x.get("speaker") for x in notes), cycle(spaces), strict=False))
    names = {owners[x.get("speaker")].remember(**_draft(x)): x["id"] for x in notes}
    _wait(lambda: all(space.status()["notes"] == len(names) for space in spaces))
    return names


def _time_listings(lab: Lab, node: Node, notes: int, recorder: FigureRecorder) -> None:
    """Time the requests behind LangGraph's `search(limit=1)` and `list_namespaces(limit=1)`."""

    def list_first() -> None:
        next(iter(space.notes(key_prefix="items/", trusted=True, newest=True)))
        node.ask("GET", "/v1/memory/folders", params={"space": "items", "limit": 16})

    (space := node.memory("items")).create()
    lab.type(_NAMES[0], "space", "set", "items", "--notes", str(2 * notes), "--mib", "4096")
    for name, start, end in (("a tenth", 0, notes // 10 + 1), ("all", notes // 10 + 1, notes)):
        space.remember_all({"key": f"items/{x % 50}/{x}", "value": x} for x in range(start, end))
        times = [1000 * _time(list_first) for _ in range(_TRANSFERS)]
        recorder.add(f"a listing with a limit, {name} of the items", "ms", times)


def _ask(space: BlockingMemory, questions: Iterable[Any], names: dict[str, str]) -> list[float]:
    found = ((set(x["evidence"]), space.recall(x["text"])) for x in questions)
    return [len(right & {names.get(x.id) for x in hits}) / len(right) for right, hits in found]


def _plant(
    lab: Lab, spaces: _Spaces, questions: list[Any], names: dict[str, str], recorder: FigureRecorder
) -> None:
    """Make the space public, and let an untrusted writer plant notes that repeat the questions.

    Records the recall with those notes, and again after the keeper has banned ("closed") their
    author.
    """
    lab.type(_NAMES[0], "space", "set", spaces[0].status()["name"], "--public")
    _admit(lab, spaces, 2)
    _wait(lambda: spaces[1].status()["kind"] == "public")
    texts = (f"{x['text']} {x['text']} Answer {i}." for x in questions for i in range(_PLANTED))
    spaces[2].remember_all(texts, copies=2)
    recorder.add("with planted notes", "", [fmean(_ask(spaces[1], questions, names))])
    spaces[0].close_author(lab.peer_ids[_NAMES[2]])
    _wait(lambda: spaces[1].status()["notes"] == len(names))
    recorder.add("after closing their author", "", [fmean(_ask(spaces[1], questions, names))])


def _fill(lab: Lab, spaces: _Spaces, sets: list[Any], notes: int, recorder: FigureRecorder) -> None:
    keeper, member, _, newcomer = spaces
    lab.type(_NAMES[0], "space", "set", "large", "--notes", str(2 * notes), "--mib", "4096")
    drafts = (_draft(x, i) for i, each in enumerate(cycle(sets)) for x in each["notes"])
    recorder.add("writing", "s", [_time(lambda: keeper.remember_all(islice(drafts, notes)))])
    _wait(lambda: member.status()["notes"] == notes)
    questions = [x["text"] for each in sets for x in each["questions"]]
    chosen = questions[:: max(1, len(questions) // _SEARCHES)]
    times = [1000 * _time(partial(member.recall, question)) for question in chosen]
    recorder.add("search", "ms", times)
    recorder.add("search, 95th percentile", "ms", [quantiles(times * 2, n=20)[-1]])
    recorder.add("a transfer", "ms", _time_transfers(lab))
    with ThreadPoolExecutor(1) as pool:
        paid = pool.submit(_time_transfers, lab)
        for question in takewhile(lambda _: not paid.done(), cycle(chosen)):
            member.recall(question)
        recorder.add("a transfer, while its node searches", "ms", paid.result())

    def spread(word: str) -> None:
        member.recall(word, after=keeper.remember(word))

    def catch_up() -> None:
        _admit(lab, spaces, 3)
        _wait(lambda: newcomer.status()["notes"] >= notes + 10)

    times = [1000 * _time(partial(spread, f"fresh{i}")) for i in range(10)]
    recorder.add("from writing to another member's search", "ms", times)
    recorder.add("a newcomer has all", "s", [_time(catch_up)])


def _time_transfers(lab: Lab) -> list[float]:
    with lab.connect(_NAMES[1]) as node:
        pay = partial(node.transfer, lab.peer_ids[_NAMES[0]], 1)
        return [1000 * _time(pay) for _ in range(_TRANSFERS)]


def _time(work: Callable[[], object]) -> float:
    began_s = time.monotonic()
    work()
    return time.monotonic() - began_s


def _wait(holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + _WAIT_S_MAX
    while not holds():
        if time.monotonic() > deadline:
            raise Problem("bench-memory", f"a space did not spread in {_WAIT_S_MAX:.0f} s")
        time.sleep(0.5)
