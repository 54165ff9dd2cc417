"""econode run: runs a Python script or a WASI module on the network."""

import re
import secrets
import shutil
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, NamedTuple, cast

import typer

from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    hint,
    open_home,
    shorten,
    show_bytes,
)
from node.commands.reading import App, parse_duration
from node.problem import Problem
from node.tasks.commands.verdicts import (
    AMOUNT_MAX,
    AvoidOption,
    ChecksOption,
    DeadlineOption,
    NeedsOption,
    SealedOption,
    make_options,
    parse_placement,
)
from node.tasks.commands.wait import tell_goes_on, warn_may_be_submitted
from node.text.shell import render_command

if TYPE_CHECKING:
    from econode.connection import Connection
    from econode.formats.script import ScriptResult
    from econode.node import Node
    from econode.work import Terms

SCRIPT_BYTES_MAX = 1 << 20
STANDARD_INPUT = "-"
_HEADER_WITH_DEPENDENCIES = re.compile(
    r"(?ms)^# /// script\s*$.*?^#\s*dependencies\s*=\s*\[[#\s]*[^\]#\s]"
)
"""Matches a PEP 723 header (`# /// script`) whose list `dependencies = [...]` is not empty."""
CRASH_REMEDY = "look for infinite recursion; in a module, also for functions too large to compile"
InputOption = Annotated[
    str | None,
    typer.Option(
        "--input",
        metavar="FILE",
        help="The program's standard input; - forwards this command's. [empty]",
        show_default=False,
    ),
]
FilesOption = Annotated[
    list[Path] | None,
    typer.Option("--file", metavar="FILE", help="A file that it can open by name; repeatable."),
]
OutOption = Annotated[
    Path | None,
    typer.Option(
        "--out",
        metavar="DIR",
        help="Save the program's output files in this folder.",
        show_default=False,
    ),
]
ForceOption = Annotated[bool, typer.Option("--force", help="Replace files in the folder of --out.")]
FuelOption = Annotated[
    int | None,
    typer.Option(
        min=1,
        metavar="STEPS",
        help="Limit on execution steps; raising it costs more. [15_000_000_000 for a script,"
        " 3_000_000_000 for a module]",
    ),
]
BudgetOption = Annotated[
    int | None,
    typer.Option(
        min=1,
        max=AMOUNT_MAX,
        help="The most credits to pay. [agents' current price for this size and fuel]",
    ),
]


class _Program(NamedTuple):
    """The program and the inputs that `econode run` was given. `data` is the path of the file for
    its standard input. `fuel` limits the steps that a WebAssembly run may execute.
    """

    source: str | bytes
    argv: list[str]
    data: str | None
    files: list[Path]
    fuel: int | None


def run(
    script: Annotated[
        Path, typer.Argument(metavar="SCRIPT", help="A Python file, or a WASI module.")
    ],
    arguments: Annotated[
        list[str] | None,
        typer.Argument(metavar="ARGUMENT", help="Its arguments; put -- before options."),
    ] = None,
    data: InputOption = None,
    files: FilesOption = None,
    out: OutOption = None,
    force: ForceOption = False,
    fuel: FuelOption = None,
    budget: BudgetOption = None,
    deadline: DeadlineOption = None,
    sealed: SealedOption = False,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    checks: ChecksOption = "all",
    needs: NeedsOption = None,
    avoid: AvoidOption = None,
) -> None:
    """Run Python or WebAssembly on the network.

    The program gets its input, arguments and files, but no network access. A script has Python's
    standard library, and the packages that its `# /// script` header names. This command prints the
    program's output and exits with its exit code. For a program that needs your folder, use
    `econode exec`.

    \b
    Example:
      econode run primes.py 1000
      econode run count.py --input words.txt --budget 50
      econode run program.wasm --fuel 10_000_000_000
    """
    import econode
    from econode.graphs import check_unique_names

    source = _read_script(script)
    terms = _make_terms(budget, deadline, sealed, checks)
    terms.update(cast("Terms", parse_placement(needs, avoid)))
    program = _Program(source, [script.name, *(arguments or ())], data, files or [], fuel)
    try:
        check_unique_names(program.files, "--file")
        node = econode.connect(open_home(home).path, committee=committee)
        is_native = isinstance(source, str) and _HEADER_WITH_DEPENDENCIES.search(source)
        run_program = _run_native if is_native else _run_wasm
        code = run_program(node, program, terms, out, force)
    except econode.Error as error:
        from econode.formats import failure_codes

        has_crashed = type(error) is econode.TaskFailed and error.code == failure_codes.RUN_CRASHED
        remedy = CRASH_REMEDY if has_crashed else error.remedy
        if isinstance(error, econode.Refused) and isinstance(source, str):
            remedy = "; ".join(filter(None, (_suggest_exec("python3", script), remedy)))
        raise Problem(error.type, error.detail, where=error.where, remedy=remedy) from None
    raise typer.Exit(code)


def _suggest_exec(*words: object) -> str:
    """`run` is easily taken for `exec`, which is what most people want."""
    command = render_command("exec --", *words)
    return f"to run a program with your folder and packages, use `{command}`"


def _run_wasm(
    connection: Connection, program: _Program, terms: Terms, out: Path | None, force: bool
) -> int:
    from econode.client.script_terms import choose_terms
    from econode.formats.script import pack
    from node.scripts.python import OUT_OF_FUEL

    source, argv, stdin_path, files, fuel = program
    stdin = b"" if stdin_path is None else _read_file_or_stdin(stdin_path)
    contents = {path.name: _read_file_or_stdin(path) for path in files}
    capability, terms = choose_terms(source, fuel, terms)
    with connection as node:
        result = _submit_and_wait(
            node, capability, pack(source, stdin, argv[1:], contents, fuel), terms
        )
    show_bytes({}, result.output, None, False)
    typer.echo(result.errors, nl=False, err=True)
    if result.exit_code == OUT_OF_FUEL:
        hint("raise --fuel", False)
    elif result.exit_code and re.search(r"ModuleNotFoundError|FileNotFoundError", result.errors):
        hint(_suggest_exec("python3", *argv), False)
    _save(result.files, f"task-{shorten(result.task)}", out, force)
    return result.exit_code


def _run_native(
    connection: Connection, program: _Program, terms: Terms, out: Path | None, force: bool
) -> int:
    from node.tasks.commands.run_native import run_native

    source, argv, stdin_path, files, fuel = program
    if fuel is not None:
        detail = "a script whose header names packages runs natively, and uses no fuel"
        raise Problem("invalid-option", detail, where="--fuel", remedy="leave it out")
    stdin: bytes | Path = b""
    if stdin_path == STANDARD_INPUT:
        stdin = _read_file_or_stdin(stdin_path)
    elif stdin_path is not None:
        stdin = Path(stdin_path)
    with tempfile.TemporaryDirectory(prefix="econode-run-") as folder:
        options = {"checks": "all", **terms, "node": connection, "folder": folder}
        result = run_native(str(source), argv, stdin, files, options)
        show_bytes({}, result.output, None, False)
        typer.echo(result.errors, nl=False, err=True)
        _save(result.files, f"run-{secrets.token_hex(4)}", out, force)
    return result.exit_code


def _submit_and_wait(node: Node, capability: str, request: bytes, terms: Terms) -> ScriptResult:
    from econode.formats.script import unpack

    task = None
    try:
        task = node.submit(capability, request, **terms)
        return unpack(node.wait(task))
    except KeyboardInterrupt:
        if task is None:
            warn_may_be_submitted()
        else:
            tell_goes_on([task], False)
            hint(f"to cancel it: `econode task cancel {shorten(task)}`", False)
        raise


def _make_terms(budget: int | None, deadline: str | None, sealed: bool, checks: str) -> Terms:
    """Build the task's terms from the options. The node chooses the omitted ones."""
    terms: Terms = {"sealed": sealed}
    if checks != "all":
        terms["checks"] = make_options({}, checks=checks).checks
    if budget is not None:
        terms["budget"] = budget
    if deadline is not None:
        terms["seconds"] = parse_duration(deadline) / 1_000
    return terms


def _read_script(path: Path) -> str | bytes:
    """Read the program: a WASI module's bytes, or a script's text (a byte order mark is
    allowed)."""
    from econode.formats.script import MODULE_START
    from node.scripts.wasm import MODULE_BYTES_MAX
    from node.text.files import decode_text

    try:
        with path.open("rb") as file:
            code = file.read(MODULE_BYTES_MAX + 1)
    except OSError as error:
        detail = f"cannot read the program: {error.strerror}"
        remedy = _suggest_exec(path, "...") if shutil.which(path) else ""
        raise Problem("no-file", detail, where=str(path), remedy=remedy) from None
    is_module = code.startswith(MODULE_START)
    if not is_module and path.suffix in (".wasm", ".wat"):
        remedy = "compile it for WASI: clang --target=wasm32-wasi, or wat2wasm"
        raise Problem(
            "no-module",
            "this is not a compiled module in WebAssembly's binary format",
            where=str(path),
            remedy=remedy,
        )
    bytes_max = MODULE_BYTES_MAX if is_module else SCRIPT_BYTES_MAX
    if len(code) > bytes_max:
        remedy = "strip debug information, and send data with --file"
        raise Problem(
            "too-large",
            f"the program is too large: it has over {bytes_max} bytes",
            where=str(path),
            remedy=remedy,
        )
    if is_module:
        return code
    return decode_text(code, str(path), SCRIPT_BYTES_MAX)


def _read_file_or_stdin(path: Path | str) -> bytes:
    if path == STANDARD_INPUT:
        return sys.stdin.buffer.read()
    try:
        return Path(path).read_bytes()
    except OSError as error:
        raise Problem(
            "no-file", f"cannot read the file: {error.strerror}", where=str(path)
        ) from None


def _save(written: Mapping[str, bytes | Path], label: str, out: Path | None, force: bool) -> None:
    """Save a program's output files in the folder `out`. The user has paid for them, so if any
    cannot be written at its path, all are saved in the new subfolder `label`, and the error is
    raised afterwards.
    """
    from node.text.outputs import OutputFolder

    if out is None:
        if written:
            hint(f"it wrote {', '.join(written)}: --out DIR saves them", False)
        return
    folder = OutputFolder(out, replaces=force)
    refusal = None
    files = {Path(name): content for name, content in written.items()}
    try:
        for name in files:
            folder.check(name)
    except Problem as problem:
        fallback = out / label
        folder = OutputFolder(fallback, replaces=False)
        refusal = problem
        problem.remedy = f"the script's files are in {fallback} instead; --force replaces files"
    for name, content in files.items():
        folder.write(name, content)
    if refusal is not None:
        raise refusal


def register(app: App) -> None:
    app.command("run")(run)
