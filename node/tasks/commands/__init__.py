"""Declares the commands `econode run` and `econode task`, which submit tasks and follow them."""

from node.commands.reading import App


def register(root: App) -> None:
    # Imported here, so that importing one module of this package does not load all the others.
    from node.tasks.commands import run, task

    run.register(root)
    root.add_typer(task.app, name="task")
