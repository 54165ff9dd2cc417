"""Shows how submitted tasks ended, and shows or saves their results.

Standard output gets only the table or the JSON document, since programs read it. Everything else
goes to standard error.
"""

import re
from collections import Counter
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import typer

from node.commands.common import hint, make_printable, render_table, shorten, show
from node.commands.progress import show_transfer
from node.tasks.commands.files import find_returned_file
from node.tasks.commands.inputs import summarize_paths
from node.tasks.commands.reading import ResultReader

if TYPE_CHECKING:
    from econode.formats.file_list import NamedFile
    from node.client.client import NodeClient
    from node.schemas.tasks import Task

SHOWN_BYTES_MAX = 8 << 10
DONE = ("settled", "delivered")
"""States of tasks that have a result."""
_PATHS_SHOWN_MAX = 10
_SELLER_IN_REASON = re.compile(r" \(agent 12D3\w+(\)|; )")
"""Matches the seller's name in a failure reason, as this feature's `failures.py` writes it."""


class Saved:
    """The destination of a submission's results: one file per input, under the --out folder."""

    def __init__(
        self,
        folder: Path,
        replaces: bool,
        files: Sequence[Path],
        above: Path | None,
        paid: Collection[int] = (),
    ) -> None:
        """Check that all results can be saved, before anything is paid. Raises Problem if not.

        `above` is the folder whose files are submitted. `paid` holds the numbers of the files whose
        tasks an earlier command opened; their result files may exist already.
        """
        from node.problem import Problem
        from node.text.outputs import OutputFolder

        self._folder = OutputFolder(folder, replaces=replaces)
        self._path = folder
        self._paid = frozenset(paid)
        self._saved_paths: dict[int, str] = {}
        self._results = ResultReader()
        self._names = [
            file.relative_to(above)
            if above is not None and file.is_relative_to(above)
            else Path(file.name)
            for file in files
        ]
        self._stem_counts = Counter(relative.with_suffix("") for relative in self._names)
        name, count = Counter(self._names).most_common(1)[0]
        try:
            if count > 1:
                raise Problem(
                    "same-name",
                    "inputs have the same name, so their results would be written to the same file",
                    where=str(name),
                )
            for number, relative in enumerate(self._names):
                OutputFolder(folder, replaces=replaces or number in paid).check(relative)
        except Problem as problem:
            remedy = problem.remedy or "submit them separately, each with its own output folder"
            problem.remedy = f"{remedy}; nothing was submitted"
            raise

    def save(self, client: NodeClient, tasks: Sequence[Task]) -> list[dict[str, str]]:
        """Save each task's result. Returns a dict per task: `saved` with the path, `not_saved` with
        the reason, or empty for a task without a result."""
        return [
            self.save_one(client, number, task.id) if task.state in DONE else {}
            for number, task in enumerate(tasks)
        ]

    def save_one(self, client: NodeClient, number: int, task: str) -> dict[str, str]:
        """Save the result of the input with this number, unless it is saved already. Returns a dict
        like those of `save`."""
        from node.problem import Problem

        name = self._names[number]
        if number not in self._saved_paths:
            try:
                if (data := self._results.read(client, task)) is None:
                    return {}
                if (file := find_returned_file(data)) is not None:
                    name = self._save_file(client, number, task, file)
                elif not (number in self._paid and _has_content(self._path / name, data)):
                    self._folder.write(name, data)
            except Problem as problem:
                return {"not_saved": f"{problem.where or name}: {problem.detail}"}
            self._saved_paths[number] = str(self._path / name)
        return {"saved": self._saved_paths[number]}

    def _save_file(self, client: NodeClient, number: int, task: str, file: NamedFile) -> Path:
        """Save a returned file under its input's name and its own extension; returns that name."""
        from econode.formats.file_calls import find_extension
        from node.text.outputs import OutputFolder, open_output

        name = self._names[number]
        is_stem_unique = self._stem_counts[name.with_suffix("")] == 1
        stem = name.with_suffix("") if is_stem_unique else name
        name = stem.with_name(stem.name + find_extension(file.name))
        folder = OutputFolder(self._path, replaces=True) if number in self._paid else self._folder
        with open_output(folder.prepare(name)) as output, show_transfer() as show_progress:
            client.get_file(file, task, output.write, show_progress)
        return name


def _has_content(file: Path, data: bytes) -> bool:
    try:
        return file.stat().st_size == len(data) and file.read_bytes() == data
    except OSError:
        return False


def plan_saving(
    out: Path | None,
    force: bool,
    files: Sequence[Path],
    above: Path | None,
    paid: Collection[int] = (),
) -> Saved | None:
    """Prepare the destination that --out and --force name; None without --out. Raises Problem if
    results could not be saved there."""
    if out is None:
        if force:
            raise typer.BadParameter(
                "--force needs --out FOLDER: it overwrites existing result files there"
            )
        return None
    return Saved(out, force, files, above, paid)


def show_ended(
    client: NodeClient,
    tasks: Sequence[Task],
    files: Sequence[Path],
    saved: Saved | None,
    as_json: bool,
) -> bool:
    """Show tasks that have ended or await the buyer's acceptance, and save their results. Returns
    whether all have a result and none failed to save."""
    import msgspec

    outcomes: list[dict[str, str]] = (
        [{} for _ in tasks] if saved is None else saved.save(client, tasks)
    )
    document = [
        {**msgspec.to_builtins(task), "file": str(file), **outcome}
        for task, file, outcome in zip(tasks, files, outcomes, strict=True)
    ]
    rows = [
        (shorten(task.id), file, task.state, task.grade, task.price, shorten(task.executor, 16))
        for task, file in zip(tasks, files, strict=True)
    ]
    head = ("task", "input", "state", "grade", "price", "executor")
    show({"tasks": document}, as_json, lambda: render_table(head, rows))
    if not as_json:
        for line in list_reasons(tasks, files):
            hint(line, False)
        done = [task for task in tasks if task.state in DONE]
        if saved is not None:
            _report_saving(outcomes)
        elif len(tasks) == 1 and done:
            show_result(client, done[0])
        elif done:
            hint(f"see each result: `econode task result {shorten(done[0].id)}`", False)
            hint("`--out FOLDER` would have saved all of them", False)
    has_unsaved = any("not_saved" in outcome for outcome in outcomes)
    return all(task.state in DONE for task in tasks) and not has_unsaved


def list_reasons(tasks: Sequence[Task], files: Sequence[Path]) -> list[str]:
    """Explain the failed tasks: one line for each cause, with the first input files that it
    affected. Equal causes at different sellers share a line."""
    failed: dict[str, list[Path]] = {}
    for task, file in zip(tasks, files, strict=True):
        if task.state not in DONE and task.reason:
            if len(tasks) == 1:
                return [task.reason]
            # Drop the seller: "x (agent ID)" becomes "x", and "x (agent ID; y)" becomes "x (y)".
            cause = _SELLER_IN_REASON.sub(
                lambda match: " (" if match[1] == "; " else "", task.reason
            )
            failed.setdefault(cause, []).append(file)
    return [
        f"{len(inputs)} of {len(tasks)} failed ({summarize_paths(inputs)}): {cause}"
        for cause, inputs in failed.items()
    ]


def _report_saving(outcomes: Sequence[dict[str, str]]) -> None:
    saved = [outcome["saved"] for outcome in outcomes if "saved" in outcome]
    if len(saved) > _PATHS_SHOWN_MAX:
        hint(f"saved: {len(saved)} results, each under its input's name", False)
    else:
        for file in saved:
            hint(f"saved: {file}", False)
    failures = [outcome["not_saved"] for outcome in outcomes if "not_saved" in outcome]
    for reason in failures:
        hint(f"not saved: {reason}", False)
    if failures:
        hint("the results are kept: `econode task result ID --out FILE`", False)


def show_result(client: NodeClient, task: Task) -> None:
    """Print a task's result if a terminal can show it, cutting a long text short. For other
    results, print the command that saves them."""
    from node.problem import Problem

    name = shorten(task.id)
    command = f"`econode task result {name} --out FILE`"
    try:
        data = client.result(task.id)
    except Problem as problem:
        hint(f"the result cannot be shown now: {problem.detail}; later: {command}", False)
        return
    if (file := find_returned_file(data)) is not None:
        hint(f"the result is a file of {file.size} bytes; save it: {command}", False)
        return
    lines = render_text(data[:SHOWN_BYTES_MAX], is_cut=len(data) > SHOWN_BYTES_MAX)
    lines = _render_map(data) if lines is None else lines
    if lines is None:
        hint(f"the result has {len(data)} bytes and is not text; save it: {command}", False)
        return
    for line in lines:
        typer.echo(line, err=True)
    if len(data) > SHOWN_BYTES_MAX:
        hint(f"… the first {SHOWN_BYTES_MAX} of {len(data)} bytes; save all: {command}", False)


def render_text(data: bytes, *, is_cut: bool = False) -> list[str] | None:
    """Split text into lines, and escape unprintable characters. None for bytes that are not text.

    `is_cut`: the data may end in the middle of a character.
    """
    from node.logger.lines import escape

    try:
        text = data.decode()
    except UnicodeDecodeError as error:
        if not is_cut or error.end < len(data):
            return None
        text = data[: error.start].decode()
    if "\0" in text:
        return None
    text = text.replace("\r\n", "\n").removesuffix("\n")
    return [escape(line.expandtabs()) for line in text.split("\n")]


def _render_map(data: bytes) -> list[str] | None:
    """Render a structured result (a CBOR map) with one line per field; None for other data."""
    import json

    from identity import cbor
    from identity.errors import InvalidCbor

    if len(data) > SHOWN_BYTES_MAX:
        return None
    try:
        decoded = cbor.decode(data, size_max=SHOWN_BYTES_MAX)
    except InvalidCbor:
        return None
    if not isinstance(decoded, dict):
        return None
    return [
        f"{make_printable(str(name))}  {json.dumps(value, default=bytes.hex)}"
        for name, value in decoded.items()
    ]
