"""The commands `econode memory` and `econode space`."""

import typer

from node.memory.commands import notes, spaces, transfer


def register(root: typer.Typer) -> None:
    transfer.add_to(notes.app)
    root.add_typer(notes.app, name="memory")
    root.add_typer(spaces.app, name="space")
