"""Declares the commands `econode serve` and `econode reoffer`, which offer to run tasks for pay."""

import typer


def register(root: typer.Typer) -> None:
    # Not at the top: code that imports one module of this folder need not load the others.
    from node.features.offers.commands import reoffer, serve

    serve.register(root)
    reoffer.register(root)
