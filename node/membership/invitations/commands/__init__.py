"""The commands `econode up`, `econode invite`, `econode join` and `econode down`."""

import typer


def register(root: typer.Typer) -> None:
    # Imported here, so that importing one module of this package does not load all the others.
    from node.membership.invitations.commands import invite, join, replying, service, up

    up.register(root)
    join.register(root)
    service.register(root)
    invite.app.command("accept")(replying.accept)
    root.add_typer(invite.app, name="invite")
