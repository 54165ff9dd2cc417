"""The commands `econode up`, `econode invite` and `econode join`."""

import typer


def register(root: typer.Typer) -> None:
    # Not at the top: code that imports one module of this folder need not load the others.
    from node.features.invitations.commands import invite, join, up

    up.register(root)
    join.register(root)
    root.add_typer(invite.app, name="invite")
