"""Keeps the inputs that an agent gives over MCP within the files that the owner lets it send.

Otherwise a file of inputs could be any secret, and a pattern could list any folder.
"""

import os
from collections.abc import Sequence
from contextlib import closing
from glob import has_magic

from econode.exec.describe.option import Interface
from econode.exec.describe.options import Options
from econode.exec.display import Display
from econode.exec.folders.project import Project
from econode.exec.folders.scope import is_within
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.folders.sending.surveying import preview_project
from econode.exec.formats.manifest import EntryKind
from econode.exec.inputs.patterns import list_matches, resolve_start
from econode.exec.inputs.placeholders import fill_placeholders
from econode.exec.inputs.sources import EachInput, list_hints, make_inputs, read_inputs
from econode.problem import Problem
from econode.text.wording import flag


def read_checked(options: Options, consent: FolderConsent, display: Display) -> list[EachInput]:
    """The inputs of a sweep, once each is known to fit its command. Raises Problem."""
    inputs = _read_given(options, consent)
    for number, (text, columns) in enumerate(inputs, 1):
        fill_placeholders(options.argv, text, number, columns)
    for hint in list_hints(options.argv, inputs, options.has_columns):
        display.print_status_once(hint)
    return inputs


def _read_given(options: Options, consent: FolderConsent) -> list[EachInput]:
    source = options.each
    assert source is not None
    if options.interface is Interface.MCP:
        return _read_confined(source, options, consent)
    if isinstance(source, str):
        return read_inputs(source, options.argv, options.has_columns)
    return make_inputs(source)


def _read_confined(
    source: str | Sequence[str], options: Options, consent: FolderConsent
) -> list[EachInput]:
    """A file or a match counts only if it goes to partners. So no response tells of any other."""
    if not isinstance(source, str):
        inputs = make_inputs(source)
    else:
        scope = consent.make_scope(())
        with closing(Project(os.fsdecode(scope.root), token=consent.token)) as project:
            sent = preview_project(project, scope)[0].entries
        resolved = resolve_start(source, scope)
        is_file = not has_magic(source)
        entry = sent.get(scope.to_relative(resolved or os.path.abspath(os.fsencode(source))))
        if entry is not None and entry.kind is EntryKind.FILE and (is_file or not resolved):
            inputs = read_inputs(source, options.argv)
        else:
            kinds = {path: each.kind for path, each in sent.items()}
            inputs = make_inputs(list_matches(source, scope, kinds, resolved))
    if not inputs:
        detail = (
            f"expected a pattern or a file among those that go to partners, got {source!r:.200}"
        )
        raise Problem("no-input", detail, where=flag("--each"), remedy="list the inputs")
    for text, _ in inputs:  # a sweep looks each input up, to send the file that it names
        if not is_within(os.path.realpath(os.fsencode(text)), consent.working_folder):
            detail = f"the input {text!r:.200} would name a path outside the project's folder"
            remedy = "put a constant start, such as /, into the command"
            raise Problem("invalid-request", detail, where=flag("--each"), remedy=remedy)
    return inputs
