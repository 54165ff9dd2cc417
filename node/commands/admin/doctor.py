"""The commands `econode doctor`, which diagnoses a node, and `debug dump`, for support bundles."""

from pathlib import Path
from typing import Annotated

import typer

from node.commands.common import (
    HomeOption,
    JsonOption,
    hint,
    make_app,
    open_home,
    render_pairs,
    show,
)
from node.commands.copying import complete_commands

debug_app = make_app("Collect diagnostics for a support request.")


def doctor(home: HomeOption = None, json: JsonOption = False) -> None:
    """Diagnose problems and suggest fixes.

    Checks permissions, configuration, genesis, versions, disk, databases, API tokens, ports, the
    announced address, the clock and peers. Changes nothing. Exits with 1 if a check fails, but not
    for warnings. More checks are possible while the node is running.

    \b
    Example:
      econode doctor
    """
    from node.maintenance.doctor import examine
    from node.maintenance.doctor_network import CHECKS

    node_home = open_home(home)
    findings = examine(node_home, CHECKS)
    failed = sum(finding.level == "fail" for finding in findings)
    lines: list[str] = []
    for finding in findings:
        lines.append(f"{finding.level:<4}  {finding.check:<11}  {finding.message}")
        if finding.remedy:
            lines.append(f"      {'remedy:':<11}  {complete_commands(finding.remedy)}")
    warned = sum(finding.level == "warn" for finding in findings)
    lines.append(f"{len(findings)} findings: {failed} failed, {warned} to look at")
    show({"healthy": not failed, "findings": findings}, json, lambda: lines)
    if failed:
        raise typer.Exit(1)


@debug_app.command("dump")
def dump(
    target: Annotated[Path, typer.Argument(metavar="FILE", help="The .tar.gz file to create.")],
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Write a support bundle with secrets removed.

    Includes versions, configuration, doctor's findings, status, peers, recent log lines and row
    counts. The key, token, pass phrase, command arguments and URL passwords are removed. The node
    may be running.

    \b
    Example:
      econode debug dump support.tar.gz
    """
    from node.maintenance.support_bundle import write_bundle

    size = write_bundle(open_home(home), target)
    show({"file": str(target), "bytes": size}, json, lambda: render_pairs([("file", target)]))
    hint("review the bundle before you send it: it names peers and addresses", json)


def register(app: typer.Typer) -> None:
    app.command("doctor")(doctor)
