"""Submits inputs to commands with files, and saves the files that they return."""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import open_client

if TYPE_CHECKING:
    from econode.file_list import NamedFile

ParamOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="NAME=VALUE", help="A parameter that the seller of a command with files declares."
    ),
]


def plan_call(
    home: Path | None, committee: str, capability: str, params: Sequence[str]
) -> bytes | None:
    """The body of each input if the capability is a command with files, else None."""
    from node.features.files.routes import INPUTS
    from node.problem import Problem

    if wrong := [each for each in params if "=" not in each]:
        raise typer.BadParameter(f"expected NAME=VALUE, got {wrong[0]!r}", param_hint="--param")
    try:
        with open_client(home, committee) as client:
            takes_files = client.call(INPUTS, capability=capability).takes_files
    except Problem:
        if params:
            raise
        return None  # the submission says it, after it has checked the inputs
    if params and not takes_files:
        raise typer.BadParameter(f"{capability} is not a command with files", param_hint="--param")
    values = dict(each.split("=", 1) for each in params)
    body = json.dumps(values, sort_keys=True).encode() if values else b""
    return body if takes_files else None


def find_returned(result: bytes) -> "NamedFile | None":
    """The file, if the result consists of one."""
    from econode.file_calls import find_files
    from econode.file_list import encode_with_files

    files = find_files(result)
    return files[0] if len(files) == 1 and encode_with_files(files, b"") == result else None
