"""Keeps the inputs that an agent gives over MCP within the files that the owner lets it send.

Otherwise a file of inputs could be any secret, and a pattern could list any folder.
"""

import os
import re
from contextlib import closing

from econode.exec.describe.option import Interface
from econode.exec.describe.options import Options
from econode.exec.inputs.sources import Input, make_inputs, read_inputs
from econode.folders.consent import Consent
from econode.folders.project import Project
from econode.folders.scope import is_within
from econode.folders.surveying import preview_project
from econode.problem import Problem
from econode.text.wording import flag


def read_given_inputs(options: Options, consent: Consent) -> list[Input]:
    """The inputs of `each`, from any interface. Raises Problem."""
    source = options.each
    assert source is not None
    is_confined = options.interface is Interface.MCP
    if not isinstance(source, str):
        inputs = make_inputs(source)
    else:
        if is_confined:
            _check_source(source, consent)
        inputs = read_inputs(source, options.argv, options.has_columns)
    if is_confined and not all(_is_inside(each.text, consent) for each in inputs):
        raise _make_refusal("an input")
    return inputs


def _check_source(source: str, consent: Consent) -> None:
    # The start of a pattern is checked first, so that no refusal tells what exists outside.
    start = re.split(r"[*?[]", source)[0]
    if source.startswith("~") or ".." in source.split("/") or not _is_inside(start, consent):
        raise _make_refusal("the pattern or file")
    if not os.path.exists(source) or os.path.isdir(source):
        return
    scope = consent.make_scope(())
    with closing(Project(os.fsdecode(scope.root), token=consent.token)) as project:
        scan, _ = preview_project(project, scope)
    if scope.to_relative(os.path.realpath(os.fsencode(source))) not in scan.entries:
        detail = f"expected a file that goes to partners, got {source!r}, which stays here"
        raise Problem("invalid-request", detail, where=flag("--each"), remedy="list the inputs")


def _is_inside(text: str, consent: Consent) -> bool:
    return is_within(os.path.realpath(os.fsencode(text or ".")), consent.working_folder)


def _make_refusal(subject: str) -> Problem:
    detail = f"{subject} leads outside the project's folder"
    return Problem("invalid-request", detail, where=flag("--each"), remedy="use relative paths")
