"""Prints hints for the user, also while a command's arguments are being parsed."""

import typer

from node.text.json_text import can_be_seen


def hint(text: str, as_json: bool) -> None:
    """Print a hint for the user on standard error, unless the output is JSON."""
    if not as_json:
        from node.commands.copying import complete_commands

        typer.echo(make_printable(complete_commands(text)), err=True)


def make_printable(text: str) -> str:
    """Replace unprintable characters with `?`: names and errors may come from any peer."""
    return "".join(char if can_be_seen(char) else "?" for char in text)
