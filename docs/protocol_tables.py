"""Renders docs/spec/protocol-tables.md: the parts of the protocol that the program can list
itself."""

import ast
from collections.abc import Iterator
from pathlib import Path

import msgspec
from msgspec import inspect as types

from devnet.vectors.cddl import list_rules
from identity.schema import list_always
from node.schemas.refusals import EXPLAINED
from protocols.genesis import Parameters
from protocols.ledger.amendment_model import BOUNDS, SEAT_BOUNDS

ROOT = Path(__file__).resolve().parent.parent
RULES = ROOT / "protocols" / "ledger"
FAULT_FINDERS = (ROOT / "protocols/auction/bundles.py", ROOT / "protocols/tasks/votes/answers.py")
"""Files whose `find_fault` returns a reason that the rules then reject with."""

HEAD = """\
# Protocol tables

Written by `docs/generate.py` from the program; do not edit. [The protocol](protocol.md) explains
the terms, and [the schema](protocol.cddl) has every record with its fields.
"""
LEFT_OUT_HEAD = """\
## Fields that are left out

A `?` in the schema means that a reader accepts the record without that field. A writer has no
choice, because records are hashed: it leaves out the fields below, and writes all others, even at
their default. A field without a value here is written only where its description says so.

| record | left out |
|---|---|
"""
BOUNDS_HEAD = """\
## Parameters that a vote may change

An amendment may name only these parameters, with values within these bounds. If the genesis has a
value outside the bounds, they are widened to include it. Only a network's founding committee can
change `seats_by_consent`, from version 7 on.

| parameter | least | most | default |
|---|---|---|---|
"""
REJECTIONS_HEAD = """\
## Rejections

The `reason` of a `rejected` fact. [Execution](protocol-execution.md) gives the order of the checks.
The last column names the files under `protocols/` that define the exact condition.

| reason | meaning | checked in |
|---|---|---|
"""
MEANINGS = {
    "already_submitted": "the signer has already submitted a solution to this auction",
    "already_told": "this member has already sent its inventory of that phase",
    "answers_missing": "a task with votes is answered by `seal_answers`, not by a commitment",
    "commitment_mismatch": "what is revealed is not what was committed to",
    "commitment_or_failure": "an item must have either a commitment or a failure",
    "duplicate_capability": "an offer names a capability twice, or quotes one twice",
    "infeasible": "the solution is not a possible allocation of the auction's lots",
    "invalid_answers": "the opened answers do not have the form that the task asks for",
    "invalid_receipt": "a storage receipt is not a valid statement for this committee",
    "key_given": "this reader already has the key to the input",
    "needs_no_key": "the task is not waiting for this reader's work",
    "no_heartbeat_wanted": "the task's terms ask for no heartbeats",
    "no_solution_wanted": "the auction is not waiting for solutions",
    "not_better": "the solution has neither a better value nor a tighter bound than the best one",
    "not_drawn": "the signer is neither the task's executor nor one of its verifiers",
    "not_dutch": "the auction is not a dutch one",
    "not_english": "the auction is not an english one",
    "not_executor": "the signer is not the task's executor",
    "not_invited": "the signer was not drawn to bid in this round",
    "not_judged": "the task is not checked by judges",
    "not_overdue": "the inventory is of a phase that is not overdue, or not the present one",
    "not_sealed": "the task's input is not sealed, or the auction takes no sealed bids",
    "not_voted_on": "the task is not checked by votes",
    "output_not_held": "at most f members have signed that they hold the output",
    "progress_goes_back": "a heartbeat reports less progress than the one before",
    "too_many_solutions": "the auction has taken as many solutions as it allows",
    "too_many_voters": "the budget does not pay for that many more voters, or there are fewer",
    "unknown_kind": "no auction of this kind exists",
}
"""Reasons that only a node's own agent meets, so the API has no explanation for them."""


def render() -> str:
    """The whole page. Raises KeyError for a reason that has no meaning yet."""
    tables = (
        (LEFT_OUT_HEAD, _list_left_out()),
        (BOUNDS_HEAD, _list_bounds()),
        (REJECTIONS_HEAD, _list_rejections()),
    )
    parts = [head + "".join(f"| {' | '.join(row)} |\n" for row in rows) for head, rows in tables]
    return "\n".join([HEAD, *parts])


def _list_left_out() -> Iterator[tuple[str, str]]:
    for name, info in list_rules().items():
        always, omits_defaults = list_always(info), info.cls.__struct_config__.omit_defaults
        fields = []
        for field in info.fields:
            if field not in always:
                fields.append(f"`{field.encode_name}`")
            elif omits_defaults and not field.required:
                fields.append(f"`{field.encode_name}` at {_spell_default(field)}")
        if fields:
            yield f"`{name}`", ", ".join(fields)


def _spell_default(field: types.Field) -> str:
    value = field.default_factory() if field.default is msgspec.NODEFAULT else field.default
    if isinstance(value, msgspec.Struct):
        return "all its defaults"
    return "`h''`" if value == b"" else f"`{msgspec.json.encode(value).decode()}`"


def _list_bounds() -> Iterator[tuple[str, ...]]:
    defaults = Parameters()
    for name, bounds in sorted((BOUNDS | SEAT_BOUNDS).items()):
        default = getattr(defaults, name) or 0  # a parameter that is left out counts as 0
        yield f"`{name}`", *(f"{int(value):,}" for value in (*bounds, default))


def _list_rejections() -> Iterator[tuple[str, str, str]]:
    for reason, paths in sorted(find_reasons().items()):
        meaning = MEANINGS[reason] if reason not in EXPLAINED else EXPLAINED[reason][0]
        names = (f"`{path.relative_to(ROOT / 'protocols').as_posix()}`" for path in paths)
        yield f"`{reason}`", meaning, ", ".join(names)


def find_reasons() -> dict[str, list[Path]]:
    """Every reason that the rules reject with, and the files that give it."""
    found: dict[str, list[Path]] = {}
    for path in (*sorted(RULES.rglob("*.py")), *FAULT_FINDERS):
        for reason in set(_read_reasons(ast.parse(path.read_text(encoding="utf-8")))):
            found.setdefault(reason, []).append(path)
    return found


def _read_reasons(module: ast.Module) -> Iterator[str]:
    for node in ast.walk(module):
        match node:
            case ast.Call(func=ast.Name(id="OperationRefused"), args=[argument]):
                yield from _read_words(argument)
            case ast.Tuple(elts=[ast.Name(id="index") | ast.Constant(value=0), reason]):
                yield from _read_words(reason)  # one item of an operation is rejected
            case ast.FunctionDef(name="find_fault"):
                for inner in ast.walk(node):
                    if isinstance(inner, ast.Return) and inner.value is not None:
                        yield from _read_words(inner.value)


def _read_words(expression: ast.expr) -> Iterator[str]:
    """The texts that a constant, or a choice between constants, can evaluate to."""
    match expression:
        case ast.Constant(value=str(word)):
            yield word
        case ast.IfExp(body=one, orelse=other):
            yield from _read_words(one)
            yield from _read_words(other)
