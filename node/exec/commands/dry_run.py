"""Implements `econode exec --dry-run`."""

import os
import sys
from collections.abc import Iterator
from contextlib import closing
from functools import partial

import typer

from econode.exec.describe.options import Options
from econode.exec.describe.proposals import propose_named
from econode.exec.describe.variables import CommandVariables, read_terms
from econode.exec.display import Display
from econode.exec.folders.project import Project
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.folders.sending.surveying import preview_project
from econode.exec.formats.manifest import EntryKind
from econode.exec.pack.dependencies import list_runner_folders
from econode.exec.pack.question import describe_files
from econode.exec.path_names import PathNames
from econode.project.filtering import Omission
from node.commands.common import make_printable


def print_dry_run(options: Options, consent: FolderConsent) -> int:
    """List the most that any seller gets without a further question."""
    propose_named(consent, options.argv)
    scopes = [consent.find_scope([seller]) for seller in consent.list_sellers()]
    scope = consent.make_scope(extra for known in scopes for extra in known.extras)
    with closing(Project(os.fsdecode(scope.root), options.variables)) as project:
        scan, size = preview_project(project, scope)
    show = PathNames(scope.root, scope.working_folder).show
    entries = scan.entries | scan.included
    lines = [
        f"goes   {show(x)}" for x in sorted(entries) if entries[x].kind is not EntryKind.FOLDER
    ]
    lines += [f"goes   the packages in {show(x)}, as wheels" for x in list_runner_folders(scope)]
    for path, omission in sorted(scan.left.items()):
        is_asked = omission is Omission.SECRET and path in scan.wanted
        lines.append(f"stays  {show(path)}: {omission.value}{', by a weak sign' * is_asked}")
    lines += [
        f"asks   {show(path)}: it needs your yes, or --{kind.replace('dependencies', 'include')}"
        for kind, path in sorted(consent.proposed - scope.extras)
    ]
    lines += _describe_variables(options, consent)
    if options.image:
        lines.append(f"asks   the image {options.image}: it needs your yes, or --yes")
    elif options.system is not False and sys.platform == "linux":
        from node.exec.commands.system_preview import preview_system

        lines += preview_system(options, consent, Display(partial(typer.echo, err=True)))
    files = sum(entry.kind is EntryKind.FILE for entry in entries.values())
    typer.echo("\n".join(map(make_printable, [*lines, f"{describe_files(files, size)} would go"])))
    return 0


def _describe_variables(options: Options, consent: FolderConsent) -> Iterator[str]:
    variables = CommandVariables(read_terms(options, consent), options.argv)
    answers = [variables.read_answers([seller]) for seller in consent.list_sellers()]
    yield from (f"goes   the variable {name}" for name in options.variables)
    for name in variables.named:
        given = {of_seller.get(name) for of_seller in answers}
        if True in given:
            yield f"goes   the variable {name}"
        elif given == {False}:
            yield f"stays  the variable {name}: you have answered so"
        else:
            yield f"asks   the variable {name}: it needs your answer, --env or --no-env"
    yield from (f"stays  the variable {name}: it looks secret" for name in variables.secret)
