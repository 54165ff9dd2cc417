"""Declares the commands `econode run` and `econode task`, which submit tasks and follow them."""

from node.commands.reading import App


def register(root: App) -> None:
    # Not at the top: code that imports one module of this folder need not load the others.
    from node.features.tasks.commands import run, task

    run.register(root)
    root.add_typer(task.app, name="task")
