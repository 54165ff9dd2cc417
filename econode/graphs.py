"""Submits a graph of dependent tasks with its files, and waits while the node runs it.

A graph is defined in TOML. It consists of steps, each of which becomes one or more tasks, and may
use the outputs of earlier steps as its input.
"""

import glob
import json
import os
import tomllib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from econode.client.caller import ApiCaller
from econode.client.files import upload
from econode.errors import Error, GraphFailed, Refused
from econode.formats.file_calls import find_files
from econode.formats.file_list import InvalidFileList, NamedFile, encode_with_files
from econode.plain_text import NotText, decode, normalise_list
from econode.tasks.feeder import INPUT_BYTES_MAX

Job = str | os.PathLike[str] | Mapping[str, Any]
"""A graph of tasks: the path of its TOML file, or the same content as a mapping."""
FILES_MAX = 1_000
"""The most files that one `files` pattern of a graph may match."""
LOOK_S = 0.5
"""Seconds between two polls of a graph's state."""
ENDED = frozenset({"done", "failed", "cancelled"})


@dataclass(frozen=True, slots=True)
class GraphResult:
    """The results of a finished graph of tasks.

    Attributes:
        graph: The graph's id.
        results: The output of each final step, by step name. A step is final if no other step uses
            its output.
        paid: The total cost of all tasks in credits, including fees.
        files: The files of each final step with `as_files`, in the order of its inputs.
            `node.files.get` fetches one.
    """

    graph: str
    results: Mapping[str, bytes]
    paid: int
    files: Mapping[str, list[NamedFile]] = field(default_factory=dict)


class Named(NamedTuple):
    """A local file that is named in the definition of a graph of tasks.

    Attributes:
        mention: The path or pattern as written in the graph.
        where: The graph's key that refers to the file, such as `step.count.script`.
        name: The name under which the file is uploaded.
        path: The file's location on this machine.
        is_list: Whether the step splits the file into one input per line or JSON item.
        is_apart: Whether it travels apart from the input, which only names it.
    """

    mention: str
    where: str
    name: str
    path: Path
    is_list: bool = False
    is_apart: bool = False

    def read(self) -> bytes:
        """Read this file for upload with a graph of tasks. Raises Error if the file is unreadable.

        A Python script or a list of lines is converted to UTF-8; Error is raised if it is not text.
        """
        try:
            data = self.path.read_bytes()
            if self.is_list:
                return normalise_list(data)
            is_text = self.where.endswith(".script") and not self.mention.lower().endswith(".wasm")
            return decode(data).encode() if is_text else data
        except OSError as error:
            raise _make_unreadable_error(self.path, str(error.strerror), self.where) from None
        except NotText as error:
            raise Error("not-text", str(error), str(self.path), "save it as UTF-8") from None


def list_files(graph: Mapping[str, Any], folder: Path) -> Iterator[Named]:
    """Yield the local files that are named in the definition of a graph of tasks.

    Raises Error if a file is missing or two files conflict. The node validates the rest of the
    graph.
    """
    files = list(_list_mentioned_files(graph, folder))
    unsplit = {file.mention: file for file in files if not file.is_list}
    sent_separately = {file.mention for file in files if file.is_apart}
    for file in files:
        if file.mention in sent_separately and not file.is_apart:
            detail = f"{file.mention!r} is also named by a step with `as_files`"
            raise Error("invalid-graph", detail, file.where, f"write './{file.mention}' here")
        if file.is_list and (other := unsplit.get(file.mention)):  # one upload must serve both uses
            if file.read() != other.read().replace(b"\r\n", b"\n"):  # the node ignores CR LF too
                detail = (
                    f"the file {file.mention!r} is used by two steps that need different bytes:"
                    " it is read as a list here (converted to UTF-8), but unchanged at"
                    f" {other.where}"
                )
                remedy = "save it as UTF-8 without a byte order mark, or give one step a copy"
                raise Error("invalid-graph", detail, file.where, remedy)
            yield file._replace(is_list=False)
        else:
            yield file


def check_unique_names(paths: Iterable[Path], where: str) -> None:
    """Raise Error if two files that are sent along with a script have the same name, because the
    script receives all of them in one directory."""
    path_by_name: dict[str, Path] = {}
    for path in paths:
        if (other := path_by_name.setdefault(path.name, path)).resolve() != path.resolve():
            detail = (
                f"the files {str(other)!r} and {str(path)!r} would both arrive as {path.name!r} in"
                " the script's directory"
            )
            raise Error("same-name", detail, where, "rename one of them; nothing was submitted")


def _list_mentioned_files(graph: Mapping[str, Any], folder: Path) -> Iterator[Named]:
    steps = graph.get("step")
    if not isinstance(steps, dict):
        return
    for name, step in steps.items():
        if not isinstance(step, dict):
            continue
        for key, value in step.items():
            where = f"step.{name}.{key}"
            is_apart = step.get("as_files") is True
            if key in ("file", "script") and isinstance(value, str):
                is_list = key == "file" and step.get("each") in ("line", "member")
                yield _find_file(value, where, folder)._replace(is_list=is_list, is_apart=is_apart)
            elif key == "attach" and isinstance(value, list):
                attached = [
                    _find_file(attachment, where, folder)
                    for attachment in value
                    if isinstance(attachment, str)
                ]
                check_unique_names((attachment.path for attachment in attached), where)
                yield from attached
            elif key == "files" and isinstance(value, str):
                yield from (
                    file._replace(is_apart=is_apart) for file in _glob_files(value, where, folder)
                )


def _find_file(name: str, where: str, folder: Path) -> Named:
    path = folder / name
    if not path.exists():
        raise _make_unreadable_error(path, "there is no such file", where)
    return Named(name, where, path.name, path)


def _make_unreadable_error(path: Path, reason: str, where: str) -> Error:
    remedy = "paths are relative to the folder of the graph's file"
    return Error("no-file", f"cannot read {str(path)!r}: {reason}", where, remedy)


def _glob_files(pattern: str, where: str, folder: Path) -> Iterator[Named]:
    names = glob.glob(pattern, root_dir=folder, recursive=True)
    matches = sorted(name for name in names if (folder / name).is_file())
    if not matches:
        remedy = f"the pattern is relative to {str(folder.resolve())!r}"
        raise Error("no-file", f"no file matches {pattern!r}", where, remedy)
    if len(matches) > FILES_MAX:
        detail = (
            f"{len(matches)} files match {pattern!r}, but a graph has at most {FILES_MAX} tasks"
        )
        raise Error("too-many-files", detail, where, "split the graph")
    for name in matches:
        yield Named(pattern, where, name, folder / name)


def make_plain(graph: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a parsed TOML graph to JSON types; dates become strings."""
    plain: dict[str, Any] = json.loads(json.dumps(graph, default=str))
    return plain


def parse(path: Path) -> dict[str, Any]:
    """Read the definition of a graph of tasks from a TOML file. Raises Error if the file is
    unreadable or invalid."""
    try:
        return make_plain(tomllib.loads(decode(path.read_bytes())))
    except OSError as error:
        raise Error(
            "no-file", f"cannot read the graph of tasks: {error.strerror}", str(path)
        ) from None
    except (NotText, tomllib.TOMLDecodeError) as error:
        raise Error("invalid-graph", f"the graph is not valid TOML: {error}", str(path)) from None


async def submit(
    caller: ApiCaller, job: Job, folder: str | os.PathLike[str], key: str | None
) -> str:
    """Submit a graph of dependent tasks, after uploading the files that it names. Returns the
    graph's id."""
    if isinstance(job, Mapping):
        return await _submit(caller, job, Path(folder), key)
    path = Path(job)
    graph = parse(path)
    try:
        return await _submit(caller, graph, path.parent, key)
    except Error as error:
        if error.type == "invalid-graph" or error.where.startswith("step."):
            error.where = f"{path}: {error.where}"
        raise


async def _submit(
    caller: ApiCaller, graph: Mapping[str, Any], folder: Path, key: str | None
) -> str:
    body = {"graph": dict(graph), "files": await put_files(caller, list(list_files(graph, folder)))}
    response = await caller.ask_json("POST", "/v1/graphs", body=body, key=key)
    return str(response["id"])


async def put_files(caller: ApiCaller, named: Iterable[Named]) -> dict[str, list[dict[str, str]]]:
    """Upload the files that a graph names. Returns the field `files` of `POST /v1/graphs`: for each
    path or pattern in the graph, the names and digests of its files."""
    files: dict[str, list[dict[str, str]]] = {}
    for file in named:
        try:
            if file.is_apart:
                content = encode_with_files([await upload(caller, file.path, sealed=False)], b"")
            elif file.path.stat().st_size > INPUT_BYTES_MAX:
                detail = f"{str(file.path)!r} has more than the {INPUT_BYTES_MAX} bytes of an input"
                remedy = "split it, or set as_files = true for a command with files"
                raise Refused(413, "too-large", detail, file.where, remedy)
            else:
                content = file.read()
        except (OSError, InvalidFileList) as error:
            raise _make_unreadable_error(file.path, str(error), file.where) from None
        stored = await caller.ask_json("PUT", "/v1/blobs", content=content)
        reference = {"name": file.name, "digest": stored["digest"]}
        if reference not in files.setdefault(file.mention, []):
            files[file.mention].append(reference)
    return files


async def wait(caller: ApiCaller, graph: str) -> GraphResult:
    """Wait for a graph of tasks to end, and return its results. Raises GraphFailed if it has
    none."""
    with caller.awaiting():
        while (status := await caller.ask_json("GET", f"/v1/graphs/{graph}"))["state"] not in ENDED:
            await caller.sleep(LOOK_S)
    if status["state"] != "done":
        raise GraphFailed(status["id"], status["reason"] or f"the graph ended as {status['state']}")
    intermediate_steps = {source for step in status["steps"] for source in step["sources"]}
    results = {}
    files = dict[str, list[NamedFile]]()
    for step in (step for step in status["steps"] if step["name"] not in intermediate_steps):
        answer = await caller.send(
            "GET", f"/v1/graphs/{status['id']}/result", {"step": step["name"]}
        )
        results[step["name"]] = answer.content
        if not find_files(answer.content):
            continue
        for task in step["tasks"]:
            answer = await caller.send("GET", f"/v1/tasks/{task['id']}/result")
            files.setdefault(step["name"], []).extend(find_files(answer.content))
    return GraphResult(status["id"], results, status["paid"], files)
