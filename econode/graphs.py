"""Graphs of tasks: their files are sent along, and the node walks them."""

import glob
import json
import os
import tomllib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from econode.caller import Caller
from econode.errors import Error, GraphFailed
from econode.plain_text import NotText, decode, normalise_list

Job = str | os.PathLike[str] | Mapping[str, Any]
"""The path of a TOML file, or what such a file says."""
FILES_MAX = 1_000
"""Files of one pattern."""
LOOK_S = 0.5
ENDED = frozenset({"done", "failed", "cancelled"})


@dataclass(frozen=True, slots=True)
class GraphResult:
    """What the last steps gave, by name: those that no other takes from. `paid` is what all tasks
    cost, with their fees."""

    graph: str
    results: Mapping[str, bytes]
    paid: int


class Named(NamedTuple):
    """A file that a graph names: as it is written there, where, and the name that it goes by."""

    mention: str
    where: str
    name: str
    path: Path
    is_list: bool = False

    def read(self) -> bytes:
        """Its content; of a script or a list the text, however it was saved. Raises Error."""
        try:
            data = self.path.read_bytes()
            if self.is_list:
                return normalise_list(data)
            is_text = self.where.endswith(".script") and not self.mention.lower().endswith(".wasm")
            return decode(data).encode() if is_text else data
        except OSError as error:
            raise _explain_absence(self.path, str(error.strerror), self.where) from None
        except NotText as error:
            raise Error("not-text", str(error), str(self.path), "save it as UTF-8") from None


def list_files(graph: Mapping[str, Any], folder: Path) -> Iterator[Named]:
    """The files that a graph names. Raises Error for those that are missing or would be taken
    for each other; whatever else is wrong with the graph, the node says."""
    found = list(_list_named(graph, folder))
    whole = {named.mention: named for named in found if not named.is_list}
    for named in found:
        if named.is_list and (other := whole.get(named.mention)):  # one content serves both
            if named.read() != other.read().replace(b"\r\n", b"\n"):  # as the node splits it
                detail = f"{named.mention!r} is read as a list here, and as it is at {other.where}"
                remedy = "save it as UTF-8 without a byte order mark, or give one step a copy"
                raise Error("invalid-graph", detail, named.where, remedy)
            yield named._replace(is_list=False)
        else:
            yield named


def check_names(paths: Iterable[Path], where: str) -> None:
    """Raise Error if two of a script's files have one name: it opens them by name alone."""
    first: dict[str, Path] = {}
    for path in paths:
        if (other := first.setdefault(path.name, path)).resolve() != path.resolve():
            detail = f"{str(other)!r} and {str(path)!r} would both arrive as {path.name!r}"
            raise Error("same-name", detail, where, "rename one of them; nothing was submitted")


def _list_named(graph: Mapping[str, Any], folder: Path) -> Iterator[Named]:
    steps = graph.get("step")
    for name, step in steps.items() if isinstance(steps, dict) else ():
        for key, value in step.items() if isinstance(step, dict) else ():
            where = f"step.{name}.{key}"
            if key in ("file", "script") and isinstance(value, str):
                is_list = key == "file" and step.get("each") in ("line", "member")
                yield _find(value, where, folder)._replace(is_list=is_list)
            elif key == "attach" and isinstance(value, list):
                attached = [_find(each, where, folder) for each in value if isinstance(each, str)]
                check_names((each.path for each in attached), where)
                yield from attached
            elif key == "files" and isinstance(value, str):
                yield from _match(value, where, folder)


def _find(name: str, where: str, folder: Path) -> Named:
    path = folder / name
    if not path.exists():
        raise _explain_absence(path, "there is no such file", where)
    return Named(name, where, path.name, path)


def _explain_absence(path: Path, why: str, where: str) -> Error:
    remedy = "paths begin in the folder of the graph's file"
    return Error("no-file", f"cannot read {str(path)!r}: {why}", where, remedy)


def _match(pattern: str, where: str, folder: Path) -> Iterator[Named]:
    names = glob.glob(pattern, root_dir=folder, recursive=True)
    found = sorted(name for name in names if (folder / name).is_file())
    if not found:
        remedy = f"the pattern begins in {str(folder.resolve())!r}"
        raise Error("no-file", f"no file matches {pattern!r}", where, remedy)
    if len(found) > FILES_MAX:
        detail = f"{len(found)} files match {pattern!r}, and a graph has {FILES_MAX} tasks at most"
        raise Error("too-many-files", detail, where, "split the graph")
    for name in found:
        yield Named(pattern, where, name, folder / name)


def make_plain(graph: Mapping[str, Any]) -> dict[str, Any]:
    """The same in what JSON has: TOML also knows dates."""
    plain: dict[str, Any] = json.loads(json.dumps(graph, default=str))
    return plain


def parse(path: Path) -> dict[str, Any]:
    """What a graph's file says. Raises Error."""
    try:
        return make_plain(tomllib.loads(decode(path.read_bytes())))
    except OSError as error:
        raise Error("no-file", f"cannot read: {error.strerror}", str(path)) from None
    except (NotText, tomllib.TOMLDecodeError) as error:
        raise Error("invalid-graph", f"it is not TOML: {error}", str(path)) from None


async def submit(caller: Caller, job: Job, folder: str | os.PathLike[str], key: str | None) -> str:
    """Put the files, then have the graph walked: its id."""
    if isinstance(job, Mapping):
        return await _submit(caller, job, Path(folder), key)
    path = Path(job)
    try:
        return await _submit(caller, parse(path), path.parent, key)
    except Error as error:
        if error.type == "invalid-graph" or error.where.startswith("step."):
            error.where = f"{path}: {error.where}"
        raise


async def _submit(caller: Caller, graph: Mapping[str, Any], folder: Path, key: str | None) -> str:
    files: dict[str, list[dict[str, str]]] = {}
    for named in list(list_files(graph, folder)):
        stored = await caller.ask_json("PUT", "/v1/blobs", content=named.read())
        found = {"name": named.name, "digest": stored["digest"]}
        if found not in files.setdefault(named.mention, []):
            files[named.mention].append(found)
    body = {"graph": dict(graph), "files": files}
    done = await caller.ask_json("POST", "/v1/graphs", body=body, key=key)
    return str(done["id"])


async def wait(caller: Caller, graph: str) -> GraphResult:
    """Raises GraphFailed."""
    while (found := await caller.ask_json("GET", f"/v1/graphs/{graph}"))["state"] not in ENDED:
        await caller.sleep(LOOK_S)
    if found["state"] != "done":
        raise GraphFailed(found["id"], found["reason"] or f"it was {found['state']}")
    taken = {source for step in found["steps"] for source in step["sources"]}
    results = {}
    for name in (step["name"] for step in found["steps"] if step["name"] not in taken):
        answer = await caller.send("GET", f"/v1/graphs/{found['id']}/result", {"step": name})
        results[name] = answer.content
    return GraphResult(found["id"], results, found["paid"])
