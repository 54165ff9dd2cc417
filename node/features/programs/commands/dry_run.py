"""Implements `econode exec --dry-run`."""

import os
from contextlib import closing

import typer

from node.commands.common import make_printable
from node.features.programs.commands.asking import describe_size
from node.features.programs.commands.options import Options
from node.features.programs.commands.paths import PathNames
from node.folders.consent import Consent
from node.folders.project import Project
from node.folders.scanning import scan_project
from protocols.programs.manifest import Kind


def print_dry_run(options: Options, consent: Consent) -> int:
    """List the most that any seller gets without a further question."""
    scopes = [consent.find_scope([seller]) for seller in consent.list_sellers()]
    scope = consent.make_scope(extra for known in scopes for extra in known.extras)
    with closing(Project(os.fsdecode(scope.root), options.variables)) as project:
        scan = scan_project(project, scope)
    show = PathNames(scope.root, scope.working_folder).show
    entries = scan.entries | scan.included
    lines = [f"goes   {show(x)}" for x in sorted(entries) if entries[x].kind is not Kind.FOLDER]
    lines += [f"stays  {show(path)}: {scan.left[path].value}" for path in sorted(scan.left)]
    lines += [
        f"asks   {show(path)}: it needs your yes, or --{kind}"
        for kind, path in sorted(consent.proposed - scope.extras)
    ]
    typer.echo("\n".join(map(make_printable, [*lines, f"{describe_size(scan)} would go"])))
    return 0
