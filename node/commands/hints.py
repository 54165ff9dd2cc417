"""Prints hints for the user, also while a command's arguments are being parsed."""

import typer

from econode.text.json_text import make_printable as make_printable


def hint(text: str, as_json: bool) -> None:
    """Print a hint for the user on standard error, unless the output is JSON."""
    if not as_json:
        from node.commands.copying import complete_commands

        typer.echo(make_printable(complete_commands(text)), err=True)
