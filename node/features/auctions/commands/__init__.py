"""Declares the command `econode auction`, with which users buy and sell goods by auction."""

import typer


def register(root: typer.Typer) -> None:
    # Not at the top: code that imports one module of this folder need not load the others.
    from node.features.auctions.commands import auction

    root.add_typer(auction.app, name="auction")
