"""Declares the commands `econode serve` and `econode reoffer`, which offer to run tasks for pay."""

import typer


def register(root: typer.Typer) -> None:
    # Imported here, so that importing one module of this package does not load all the others.
    from node.agents.offers.commands import reoffer, serve

    serve.register(root)
    reoffer.register(root)
