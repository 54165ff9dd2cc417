"""Decides which of a call's failures in a sandbox would not have happened on the buyer's machine.

A seller lists the imports, file accesses and program starts that failed, whether or not the
function caught the error (`econode.runtime.failures`). The list is untrusted, so nothing in it is
imported, opened or run.
"""

import os
import re
import shutil
from collections.abc import Iterator
from typing import NamedTuple

from econode.functions.calls import FunctionCall
from econode.functions.capture import modules, shared_state, sources
from econode.functions.capture.offer_rules import OfferRules
from econode.functions.results.notes import CallNotes
from econode.runtime import failures

_MODULE = re.compile(r"\w+(\.\w+){0,15}")
_NO_CONTAINER = "a partner without a container knows only relative paths"
_GENERIC_REASONS = {
    failures.NOT_FOUND: "runs a program that a partner's shell could not start",
    failures.OVERFLOW: "looks for more missing files than a partner can report",
}


class MissingResource(NamedTuple):
    """A module, file or program that the buyer's machine has, and a seller's sandbox lacks.

    `reason` follows the function's name in a warning. If it `is_certain` that the call behaved
    differently, its result is never used. `packages` would supply a missing module.
    """

    reason: str
    is_certain: bool = True
    packages: frozenset[str] = frozenset()


def find_missing_resources(
    call: FunctionCall, notes: CallNotes, rules: OfferRules
) -> Iterator[MissingResource]:
    for kind, name in notes.failures:
        lack = None
        if kind in (failures.IMPORT, failures.OPTIONAL):
            lack = _judge_import(call, name, is_optional=kind == failures.OPTIONAL)
        elif kind in (failures.READ, failures.UPDATE):
            lack = _judge_read(call, name, rules, has_failed=kind == failures.READ)
        elif kind == failures.WRITE:
            lack = judge_write(call, name)
        elif kind == failures.START:
            lack = _judge_start(call, name)
        elif kind in _GENERIC_REASONS:
            lack = MissingResource(_GENERIC_REASONS[kind], is_certain=False)
        if lack is not None:
            yield lack


def _judge_import(call: FunctionCall, name: str, *, is_optional: bool) -> MissingResource | None:
    program = call.program
    # With other packages than this machine has, the function could not have run here.
    if program.packages is None or (is_optional and name in program.absent_modules):
        return None
    if not (_MODULE.fullmatch(name) and sources.exists(name)):
        if is_optional and len(program.absent_modules) < failures.FAILURES_MAX:
            program.absent_modules.add(name)
        return None
    quoted = repr(name[:200])
    if sources.is_own(name):
        reason = f"needs {quoted}; a module travels only if an import statement names it"
        return None if is_optional else MissingResource(reason)
    sent_packages = (call.reads.lock or program.packages.first).packages
    packages = frozenset(modules.find_providing_packages([name]) - sent_packages)
    if is_optional and not packages:
        return None
    reason = f"imports {quoted}, which a partner lacks (see `packages`)"
    return MissingResource(reason, not is_optional, packages)


def _judge_read(
    call: FunctionCall, name: str, rules: OfferRules, *, has_failed: bool
) -> MissingResource | None:
    path = os.path.normpath(os.path.join(call.context.folder, name))
    # A listed file was in the sandbox, until the call itself removed it.
    if name in call.reads.listing or not os.access(path, os.R_OK) or os.path.isdir(path):
        return None
    if call.has_run_beside and not call.reads.predates_submission(path):
        return None
    reason = explain_missing(call, name, rules)
    return MissingResource(reason, has_failed and call.reads.predates_submission(path))


def explain_missing(call: FunctionCall, name: str, rules: OfferRules) -> str:
    """Say why a seller lacked a file that exists on this machine."""
    quoted = repr(name[:200])
    if is_offered(call, name, rules):
        return f"uses {quoted}, which was made after the call had left"
    if name.startswith("/dev/shm/"):
        return shared_state.explain(quoted)
    if name.endswith((".py", ".pyc")):
        return f"needs {quoted}; a module travels only if an import statement names it"
    remedy = '`files="."` lets them read it'
    if _needs_container(call, name):
        remedy = _NO_CONTAINER
    elif name.startswith(("/", "../")) or rules.roots:
        remedy = "`files` offers paths within the working folder, without dotfiles, keys and links"
        remedy += ", and without what .econodeignore names"
    return f"reads {quoted}, which other machines lack ({remedy})"


def _needs_container(call: FunctionCall, name: str) -> bool:
    """Whether `name` is an absolute path in the buyer's folder, which only a container has."""
    return name.startswith(f"{call.context.folder}/")


def is_offered(call: FunctionCall, name: str, rules: OfferRules) -> bool:
    folder = call.context.folder
    path = os.path.normpath(os.path.join(folder, name))
    return not os.path.isabs(name) and folder == rules.folder and rules.is_offered(path)


def judge_write(call: FunctionCall, name: str) -> MissingResource | None:
    path = os.path.normpath(os.path.join(call.context.folder, name))
    if not os.path.isdir(os.path.dirname(path)):
        return None
    remedy = "name its folder in `outputs`; links do not travel"
    if _needs_container(call, name):
        remedy = _NO_CONTAINER
    elif name.startswith(("/", "../")):
        remedy = "use a path within the working folder"
    return MissingResource(f"writes {name[:200]!r}, which a partner cannot ({remedy})")


def _judge_start(call: FunctionCall, name: str) -> MissingResource | None:
    program = os.path.join(call.context.folder, name) if "/" in name else name
    if not shutil.which(program, path=call.context.variables.get("PATH")):
        return None
    return MissingResource(
        f"uses the program {name[:200]!r}, which a partner lacks or may not start"
    )
