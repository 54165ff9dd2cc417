"""Declares the command `econode auction`, with which users buy and sell goods by auction."""

import typer


def register(root: typer.Typer) -> None:
    # Imported here, so that importing one module of this package does not load all the others.
    from node.extras.auctions.commands import auction

    root.add_typer(auction.app, name="auction")
