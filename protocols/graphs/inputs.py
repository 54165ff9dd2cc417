"""What a task of a graph gets as its input: the rules by which it follows from files and from what
other tasks gave. The node makes inputs by them, and whoever checks a receipt makes them again.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import msgspec

from econode.formats.file_calls import find_files
from econode.formats.file_list import encode_with_files
from econode.formats.script import pack, read
from protocols.graphs.graph import Each, File, Graph, GraphError, Step

Place = tuple[str, int]
"""A task of a graph: its step, and its number from 0."""


class Job(msgspec.Struct, frozen=True):
    """A graph with the files that it names."""

    graph: Graph
    files: dict[str, tuple[File, ...]]

    def get_files(self, mention: str) -> list[bytes]:
        """The digests behind a path or a pattern."""
        return [bytes.fromhex(file.digest) for file in self.files[mention]]


class Piece(NamedTuple):
    """A blob, or what the script printed whose result it is."""

    digest: bytes
    is_printed: bool = False


class Inputs:
    """Makes the inputs of one graph. `get_outputs` gives the results of a step's tasks, which must
    be there; `contents` are blobs by digest, those that `list_blobs` names."""

    def __init__(self, job: Job, get_outputs: Callable[[str], Sequence[bytes]]) -> None:
        self._job, self._get_outputs = job, get_outputs
        self._lists: dict[str, tuple[bytes, ...]] = {}

    def find_whole(self, place: Place) -> bytes | None:
        """The digest of the input where that is a blob as it stands, a file or a result."""
        step = self._job.graph.step[place[0]]
        if step.script or step.params or step.text is not None or step.each in ("line", "member"):
            return None
        pieces = self._list_pieces(place)
        return pieces[0].digest if len(pieces) == 1 and not pieces[0].is_printed else None

    def list_blobs(self, place: Place) -> set[bytes]:
        """What must be known to make the input."""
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
        """The elements of the list that a step has a task for each of. Raises GraphError."""
        if name not in self._lists:
            step = self._job.graph.step[name]
            value = self._join(step, self._list_pieces((name, 0)), contents)
            self._lists[name] = split(value, step.each, f"step.{name}")
        return self._lists[name]

    def _list_pieces(self, place: Place) -> list[Piece]:
        """What the step takes; of a list of blobs, the one for this task."""
        name, number = place
        step = self._job.graph.step[name]
        if step.files:
            return [Piece(self._job.get_files(step.files)[number])]
        if step.file:
            return [Piece(self._job.get_files(step.file)[0])]
        if step.each != "output":
            return [piece for source in step.list_sources() for piece in self.list_results(source)]
        for source in step.list_sources():
            outputs = self._get_outputs(source)
            if number < len(outputs):
                return [Piece(outputs[number], bool(self._job.graph.step[source].script))]
            number -= len(outputs)
        raise GraphError("the steps before it have fewer tasks", f"step.{name}")

    def list_results(self, name: str) -> list[Piece]:
        """What the tasks of a step gave."""
        is_script = bool(self._job.graph.step[name].script)
        return [Piece(digest, is_script) for digest in self._get_outputs(name)]

    def _join(self, step: Step, pieces: Sequence[Piece], contents: Mapping[bytes, bytes]) -> bytes:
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


def read_piece(piece: Piece, contents: Mapping[bytes, bytes]) -> bytes:
    """Its bytes. Raises GraphError for a script's result that is none."""
    data = contents[piece.digest]
    return read_printed(data)[0] if piece.is_printed else data


def read_printed(result: bytes) -> tuple[bytes, int, str]:
    """What a script printed, its exit code, and the last line of its errors. Raises GraphError."""
    try:
        answer = json.loads(result)
        errors = read(answer["errors"]).decode(errors="replace").strip()
        return read(answer["output"]), int(answer["exit_code"]), errors.rpartition("\n")[2]
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        raise GraphError("the result is none of a script") from None


def join(values: Sequence[bytes]) -> bytes:
    """One after the other, each on lines of its own. A single one stays as it is."""
    if len(values) == 1:
        return values[0]
    return b"".join(
        value if value.endswith(b"\n") or not value else value + b"\n" for value in values
    )


def split(value: bytes, each: Each | None, where: str = "") -> tuple[bytes, ...]:
    """The lines that are not empty, without their ends; or the members of a JSON list, texts as
    they are and others as JSON. Raises GraphError where it is no such list."""
    if each == "line":
        return tuple(line for line in value.replace(b"\r\n", b"\n").split(b"\n") if line)
    try:
        members = json.loads(value)
        if isinstance(members, list):
            return tuple(map(_spell, members))
    except (ValueError, RecursionError):
        pass  # no JSON, or none that a person would write
    raise GraphError("what it takes apart is no JSON list", where, 'each = "line" takes lines')


def _spell(member: object) -> bytes:
    text = member if isinstance(member, str) else json.dumps(member, ensure_ascii=False)
    return text.encode(errors="replace")
