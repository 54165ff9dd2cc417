"""Selects the input files to submit as tasks, and tells the user if only some were submitted."""

import os
import stat
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

import typer

from node.commands.common import hint, render_table, shorten, show
from node.text.shell import repeat_command

if TYPE_CHECKING:
    from node.ledger.crossings.schemas import Funding
    from node.problem import Problem

FILES_MAX = 10_000
RERUN_HINT = "run the same command again: it collects the results, and pays for no task twice"
_PATHS_SHOWN_MAX = 3


def find_files(
    inputs: Sequence[Path], folder: Path | None, skip: int, json: bool, any_size: bool = False
) -> list[Path]:
    """List the input files except the first `skip`, and check each before anything is sent."""
    from node.problem import Problem

    files = list(inputs)
    if folder is not None:
        entries = list(_walk(folder))
        files += [path for path, is_file in entries if is_file]
        _report_skipped([path for path, is_file in entries if not is_file], json)
    if not files:
        if folder is None:
            raise typer.BadParameter("give --input FILE or --dir DIR as the input of the tasks")
        raise Problem("no-file", "this folder contains no files", where=str(folder))
    if skip >= len(files):
        raise typer.BadParameter(f"--skip {skip} skips all {len(files)} files")
    for file in files[skip:]:
        _check_input_file(file, any_size)
    return files[skip:]


def read_file(file: Path, questions: int = 1) -> bytes:
    """Read an input file. A list of several `questions` is normalised, so that the way it was saved
    makes no difference. Raises Problem."""
    from econode.plain_text import normalise_list
    from node.problem import Problem

    try:
        if questions > 1:
            return normalise_list(file.read_bytes())
        return file.read_bytes()
    except OSError as error:
        raise Problem(
            "no-file", f"cannot read the input file: {error.strerror}", where=str(file)
        ) from None


def _walk(folder: Path) -> Iterator[tuple[Path, bool]]:
    """Yield each entry below the folder except subfolders, in order, and whether it is a regular
    file. Raises Problem for a folder that cannot be read: its files would be missing."""
    from node.problem import Problem

    def refuse(error: OSError) -> NoReturn:
        raise Problem(
            "no-file",
            f"cannot read the folder: {error.strerror}",
            where=str(error.filename),
            remedy="make it readable, or submit the others with --input; nothing was submitted",
        )

    count = 0
    for parent, folders, names in os.walk(folder, onerror=refuse):
        folders.sort()
        linked = [name for name in folders if Path(parent, name).is_symlink()]
        for name in sorted([*names, *linked]):
            path = Path(parent, name)
            count += 1
            yield path, path.is_file()
        if count > FILES_MAX:
            raise Problem(
                "too-many-files",
                f"more than {FILES_MAX} files are in the folder, which is too many for one"
                " submission",
                where=str(folder),
                remedy="submit parts of the folder; nothing was submitted",
            )


def _report_skipped(skipped: list[Path], json: bool) -> None:
    """Report the skipped entries: links to folders, broken links, pipes and the like."""
    if skipped:
        hint(f"note: skipped, because they are not regular files: {summarize_paths(skipped)}", json)


def summarize_paths(paths: Sequence[Path]) -> str:
    """The first few paths, and how many more there are."""
    more = f" and {len(paths) - _PATHS_SHOWN_MAX} more" if len(paths) > _PATHS_SHOWN_MAX else ""
    return ", ".join(map(str, paths[:_PATHS_SHOWN_MAX])) + more


def _check_input_file(file: Path, any_size: bool) -> None:
    from node.problem import Problem
    from protocols.ledger.operations.operation import BLOB_BYTES_MAX

    try:
        status = file.stat()
        reason = ""
        if not stat.S_ISREG(status.st_mode):
            reason = "it is not a regular file"
        elif not os.access(file, os.R_OK):
            reason = "it cannot be read"
    except OSError as error:
        reason = f"there is no such file: {error.strerror}"
    if reason:
        raise Problem("no-file", reason, where=str(file), remedy="nothing was submitted")
    if status.st_size > BLOB_BYTES_MAX and not any_size:
        raise Problem(
            "too-large",
            f"an input may have at most {BLOB_BYTES_MAX} bytes",
            where=str(file),
            remedy="split it; nothing was submitted",
        )


@dataclass(slots=True)
class SentInputs:
    """Records how many input files have been submitted as tasks, and the error that stopped the
    rest.

    The first `count` files were submitted, either as tasks or as fundings (transfers of credits
    from another committee that will open the tasks).
    """

    count: int = 0
    ids: list[str] = field(default_factory=list)
    fundings: list[Funding] = field(default_factory=list)
    stopped: Problem | KeyboardInterrupt | None = None


def tell_part(
    sent: SentInputs, files: Sequence[Path], skipped: int, json: bool, is_noted: bool = False
) -> NoReturn:
    """Report a partial submission, and end the command.

    Shows the submitted tasks, the error, and the command that submits the other files. `is_noted`:
    the submission was recorded, so repeating the unchanged command resumes it.
    """
    how_to_resume = RERUN_HINT if is_noted else repeat_command("--skip", skipped + sent.count)
    summary = f"{sent.count} of {len(files)} tasks were submitted"
    pairs = list(zip(sent.ids, map(str, files), strict=False))
    rows = [(shorten(task), file) for task, file in pairs]
    rows += [(shorten(funding.id), f"paid from {funding.source}") for funding in sent.fundings]
    document: dict[str, Any] = {"tasks": [{"id": task, "input": file} for task, file in pairs]}
    document["fundings"] = [funding.id for funding in sent.fundings]
    if isinstance(sent.stopped, KeyboardInterrupt):
        show(document, json, lambda: render_table(("task", "input"), rows))
        hint(f"{summary}; the rest: {how_to_resume}", json)
        raise sent.stopped
    assert sent.stopped is not None
    problem = sent.stopped
    problem.detail = f"{summary}, the others were not: {problem.detail}"
    problem.remedy = f"{problem.remedy}; then the rest: {how_to_resume}".removeprefix("; then ")
    if json:
        show({**document, "error": problem.to_document()}, json, list)  # there are no text lines
        raise typer.Exit(1)
    show(document, False, lambda: render_table(("task", "input"), rows))
    raise problem
