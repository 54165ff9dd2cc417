"""Builds the input of each task in a graph from files and from earlier tasks' results.

The node uses these rules to run a graph, and whoever checks its receipt repeats them.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import msgspec

from econode.formats.file_calls import find_files
from econode.formats.file_list import encode_with_files
from econode.formats.script import pack, read
from protocols.extras.graphs.graph import Each, File, Graph, GraphError, Step

Place = tuple[str, int]
"""A task of a graph: its step, and its number from 0."""


class GraphWithFiles(msgspec.Struct, frozen=True):
    """A graph with the files that it names."""

    graph: Graph
    files: dict[str, tuple[File, ...]]

    def get_files(self, mention: str) -> list[bytes]:
        """The digests of the files that a path or a pattern in the graph matches."""
        return [bytes.fromhex(file.digest) for file in self.files[mention]]


class InputPiece(NamedTuple):
    """A part of an input: a blob, or with `is_printed` the standard output in a script's result."""

    digest: bytes
    is_printed: bool = False


class Inputs:
    """Makes the inputs of one graph. `get_outputs` gives the result digests of a finished step. A
    method's `contents` must hold, by digest, the blobs that `list_blobs` names.
    """

    def __init__(self, job: GraphWithFiles, get_outputs: Callable[[str], Sequence[bytes]]) -> None:
        self._job = job
        self._get_outputs = get_outputs
        self._lists: dict[str, tuple[bytes, ...]] = {}

    def find_whole(self, place: Place) -> bytes | None:
        """The input's digest if the input is an existing file or result, unchanged; else None."""
        step = self._job.graph.step[place[0]]
        if step.script or step.params or step.text is not None or step.each in ("line", "member"):
            return None
        pieces = self._list_pieces(place)
        if len(pieces) == 1 and not pieces[0].is_printed:
            return pieces[0].digest
        return None

    def list_blobs(self, place: Place) -> set[bytes]:
        """The digests of the blobs that are needed to make the task's input."""
        step = self._job.graph.step[place[0]]
        found = {piece.digest for piece in self._list_pieces(place)}
        for mention in [*([step.script] if step.script else []), *step.attach]:
            found.update(self._job.get_files(mention))
        return found

    def make(self, place: Place, contents: Mapping[bytes, bytes]) -> bytes:
        """The input's bytes. Raises GraphError where a list has no such element."""
        name, number = place
        step = self._job.graph.step[name]
        if step.each in ("line", "member"):
            elements = self.take_apart(name, contents)
            if number >= len(elements):
                raise GraphError("the list is shorter", f"step.{name}")
            value = elements[number]
        else:
            value = self._join(step, self._list_pieces(place), contents)
        if step.params:
            body = json.dumps({key: str(each) for key, each in step.params.items()}, sort_keys=True)
            return encode_with_files(find_files(value), body.encode())
        return self._pack(step, value, contents) if step.script else value

    def take_apart(self, name: str, contents: Mapping[bytes, bytes]) -> tuple[bytes, ...]:
        """Split a step's list into its elements, one for each task. Raises GraphError."""
        if name not in self._lists:
            step = self._job.graph.step[name]
            value = self._join(step, self._list_pieces((name, 0)), contents)
            self._lists[name] = split(value, step.each, f"step.{name}")
        return self._lists[name]

    def _list_pieces(self, place: Place) -> list[InputPiece]:
        """The pieces that make up a task's input, in order."""
        name, number = place
        step = self._job.graph.step[name]
        if step.files:
            return [InputPiece(self._job.get_files(step.files)[number])]
        if step.file:
            return [InputPiece(self._job.get_files(step.file)[0])]
        if step.each != "output":
            return [piece for source in step.list_sources() for piece in self.list_results(source)]
        for source in step.list_sources():
            outputs = self._get_outputs(source)
            if number < len(outputs):
                return [InputPiece(outputs[number], bool(self._job.graph.step[source].script))]
            number -= len(outputs)
        raise GraphError("the steps before it have fewer tasks", f"step.{name}")

    def list_results(self, name: str) -> list[InputPiece]:
        """The results of a step's tasks."""
        is_script = bool(self._job.graph.step[name].script)
        return [InputPiece(digest, is_script) for digest in self._get_outputs(name)]

    def _join(
        self, step: Step, pieces: Sequence[InputPiece], contents: Mapping[bytes, bytes]
    ) -> bytes:
        if step.text is not None:
            return step.text.encode()
        return join([read_piece(piece, contents) for piece in pieces])

    def _pack(self, step: Step, value: bytes, contents: Mapping[bytes, bytes]) -> bytes:
        code = contents[self._job.get_files(step.script)[0]]
        source = code if step.is_module else code.decode(errors="replace")
        attached = {
            self._job.files[mention][0].name: contents[self._job.get_files(mention)[0]]
            for mention in step.attach
        }
        return pack(source, value, step.arguments, attached, step.fuel)


def read_piece(piece: InputPiece, contents: Mapping[bytes, bytes]) -> bytes:
    """The bytes of a piece. Raises GraphError for a malformed result of a script."""
    data = contents[piece.digest]
    return read_printed(data)[0] if piece.is_printed else data


def read_printed(result: bytes) -> tuple[bytes, int, str]:
    """What a script printed, its exit code, and the last line of its errors. Raises GraphError."""
    try:
        answer = json.loads(result)
        errors = read(answer["errors"]).decode(errors="replace").strip()
        return read(answer["output"]), int(answer["exit_code"]), errors.rpartition("\n")[2]
    except ValueError, KeyError, TypeError, AttributeError, RecursionError:
        raise GraphError("the result is none of a script") from None


def join(values: Sequence[bytes]) -> bytes:
    """Concatenate values, ending each with a newline. A single value stays as it is."""
    if len(values) == 1:
        return values[0]
    return b"".join(
        value if value.endswith(b"\n") or not value else value + b"\n" for value in values
    )


def split(value: bytes, each: Each | None, where: str = "") -> tuple[bytes, ...]:
    """Split `value` into its non-empty lines, without line endings, or into the elements of a JSON
    list. String elements become plain text, and others JSON. Raises GraphError if a JSON list is
    expected and `value` is not one.
    """
    if each == "line":
        return tuple(line for line in value.replace(b"\r\n", b"\n").split(b"\n") if line)
    try:
        members = json.loads(value)
        if isinstance(members, list):
            return tuple(map(_spell, members))
    except ValueError, RecursionError:
        pass  # invalid or too deeply nested JSON; reported below
    raise GraphError("what it takes apart is no JSON list", where, 'each = "line" takes lines')


def _spell(member: object) -> bytes:
    text = member if isinstance(member, str) else json.dumps(member, ensure_ascii=False)
    return text.encode(errors="replace")
