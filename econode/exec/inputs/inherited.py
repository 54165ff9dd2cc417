"""The inputs of a sweep that follows other jobs: they come from the files that those leave.

The command describes their source, and the buyer's node reads it when the predecessors have ended.
Such inputs may be a partner's, so they never choose a file to upload.
"""

import os
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from glob import has_magic, iglob

from msgspec.structs import replace

from econode.exec.describe.option import Interface
from econode.exec.describe.options import Options
from econode.exec.folders.scope import Scope
from econode.exec.folders.sending.shipment import Shipment
from econode.exec.formats.manifest import (
    EntryKind,
    ManifestEntry,
    count_bytes,
    list_parents,
    split_keys,
)
from econode.exec.inputs.patterns import find_start, list_matches, resolve_start
from econode.exec.inputs.placeholders import fill_placeholders
from econode.exec.inputs.sources import EachInput, parse_inputs, require_inputs
from econode.problem import Problem
from econode.schemas.starts import TABLE_BYTES_MAX, InputSource
from econode.schemas.sweeps import SWEEP_INPUTS_MAX, SweepInput


def may_inherit(options: Options, scope: Scope) -> bool:
    """Whether an earlier job could change the sweep's inputs."""
    each = options.each
    return isinstance(each, str) and each != "-" and find_start(each, scope) is not None


def describe_source(options: Options, scope: Scope, entry_point: Sequence[str]) -> InputSource:
    """The source, without the files that it finds in the project."""
    assert isinstance(options.each, str)
    return InputSource(
        os.fsencode(os.path.expanduser(options.each)),
        scope.root,
        scope.working_folder,
        tuple(map(os.fsencode, options.argv)),
        tuple(map(os.fsencode, options.variables)),
        options.has_columns,
        entry_point=tuple(entry_point),
        resolved=resolve_start(options.each, scope),
        is_confined=options.interface is Interface.MCP,
    )


def add_base(source: InputSource, shipment: Shipment) -> InputSource:
    """The source with the table, or the matches, in a follower's snapshot. Raises Problem."""
    each, scope = _read_place(source)
    path = find_table(source)
    if (entry := shipment.entries.get(path)) and entry.kind is EntryKind.FILE:
        _check_size(each, count_bytes(entry.recipe))
        table = b"".join(shipment.open_chunks([entry]).read(split_keys(entry.recipe)))
        return replace(source, table=table, matches=())
    location = shipment.project.prefix + path
    is_readable = not source.is_confined and os.path.isfile(location)
    if is_readable and shipment.baseline.terms.is_withheld(path):
        _check_size(each, os.path.getsize(location))
        with open(location, "rb") as file:  # it stays here, but its rows go
            return replace(source, table=file.read(), matches=())
    kinds = {path: entry.kind for path, entry in shipment.entries.items()}
    _refuse_inner_links(source, kinds)
    texts = list_matches(each, scope, kinds, source.resolved)
    matches = [_locate_match(source, text) for text in texts]
    return replace(
        source, table=None, matches=tuple((x, kinds[x] is EntryKind.FOLDER) for x in matches)
    )


def _refuse_inner_links(source: InputSource, kinds: Mapping[bytes, EntryKind]) -> None:
    """The node matches a list of paths, in which a link has no content."""
    each, scope = _read_place(source)
    links = {path for path, kind in kinds.items() if kind is EntryKind.LINK}
    folder = os.fsdecode(scope.working_folder)
    for text in iglob(each, root_dir=folder, recursive=True) if links else ():
        if link := next(filter(links.__contains__, list_parents(_locate_match(source, text))), b""):
            detail = f"after another job, a wildcard cannot pass the link {os.fsdecode(link)}"
            raise Problem("invalid-request", detail, remedy="name the folder to which it leads")


def _locate_match(source: InputSource, text: str) -> bytes:
    each, scope = _read_place(source)
    path = _to_path(text, scope)
    if not source.resolved:
        return path
    rest = path.removeprefix(find_start(each, scope) or b"")
    return (scope.to_relative(source.resolved) + rest).lstrip(b"/")


def find_table(source: InputSource) -> bytes:
    """The project's path of the source, if that is a file."""
    return _locate_match(source, os.fsdecode(source.each))


def list_commands(
    source: InputSource,
    changes: Mapping[bytes, ManifestEntry],
    read: Callable[[ManifestEntry], bytes],
) -> list[SweepInput]:
    """The command for each input after the predecessors' `changes`, whose files `read` gives.

    None has a seller or files of its own. Raises Problem.
    """
    inputs = _read_inherited(source, changes, read)
    if len(inputs) > SWEEP_INPUTS_MAX:
        raise Problem("too-large", f"expected at most {SWEEP_INPUTS_MAX:,}, got {len(inputs):,}")
    argv = list(map(os.fsdecode, source.argv))
    typed = set(map(os.fsdecode, source.typed_variables))
    commands = []
    for number, (text, columns) in enumerate(inputs, 1):
        filled = fill_placeholders(argv, text, number, columns, source.entry_point)
        words, variables = encode_command(*filled, typed)
        commands.append(
            SweepInput(words, tuple(variables.items()), b"", "", True, os.fsencode(text))
        )
    return commands


def encode_command(
    argv: Sequence[str], variables: Mapping[str, str], typed: Collection[str]
) -> tuple[tuple[bytes, ...], dict[bytes, bytes]]:
    """An input's words and variables, as a member of an array has them. The `typed` ones win."""
    pairs = {os.fsencode(x): os.fsencode(variables[x]) for x in sorted(variables) if x not in typed}
    return tuple(map(os.fsencode, argv)), pairs


def _read_inherited(
    source: InputSource,
    changes: Mapping[bytes, ManifestEntry],
    read: Callable[[ManifestEntry], bytes],
) -> list[EachInput]:
    each, scope = _read_place(source)
    table = source.table
    if (changed := changes.get(find_table(source))) is not None:
        if changed.kind is EntryKind.LINK:
            raise Problem("no-input", f"expected a file in {each}, got a link")
        _check_size(each, count_bytes(changed.recipe))
        table = read(changed) if changed.kind is EntryKind.FILE else None
    if table is not None:
        argv = list(map(os.fsdecode, source.argv))
        return parse_inputs(table, each, argv, source.has_columns)
    if source.has_columns or not (has_magic(each) or source.matches or changed):
        raise Problem("no-input", f"the jobs before it have left no file {each}")
    kinds = {
        path: EntryKind.FOLDER if is_folder else EntryKind.FILE
        for path, is_folder in source.matches
    }
    kinds |= dict(_list_kinds(changes))
    present = {path: kind for path, kind in kinds.items() if kind is not EntryKind.DELETED}
    return require_inputs(list_matches(each, scope, present, source.resolved), each)


def _list_kinds(changes: Mapping[bytes, ManifestEntry]) -> Iterator[tuple[bytes, EntryKind]]:
    yield from ((path, entry.kind) for path, entry in changes.items())
    for path, entry in changes.items():
        if entry.kind is not EntryKind.DELETED:
            yield from ((parent, EntryKind.FOLDER) for parent in list_parents(path))


def _read_place(source: InputSource) -> tuple[str, Scope]:
    return os.fsdecode(source.each), Scope(source.root, source.working_folder)


def _to_path(text: str, scope: Scope) -> bytes:
    return scope.to_relative(
        os.path.normpath(os.path.join(scope.working_folder, os.fsencode(text)))
    )


def _check_size(name: str, size: int) -> None:
    if size > TABLE_BYTES_MAX:
        detail = f"expected at most {TABLE_BYTES_MAX:,} bytes of inputs in {name}, got {size:,}"
        raise Problem("too-large", detail, remedy="give each run a file's name, and not its data")
