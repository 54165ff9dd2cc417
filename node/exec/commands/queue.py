"""The command `econode queue`."""

from node.commands.common import HomeOption, JsonOption, open_client, show


def show_queue(home: HomeOption = None, json: JsonOption = False) -> None:
    """Show who runs and who waits.

    Lists the jobs of `econode exec` on this machine and at its partners, the oldest first, and why
    they wait. Only a job's buyer and the machine's owner see its command line. Each of them can
    end it by `econode job cancel`.

    \b
    Example:
      econode queue
    """
    from node.commands.queues import render_queues
    from node.exec import routes

    with open_client(home) as client:
        queues = client.call(routes.QUEUES, local=False)
    show(queues, json, lambda: render_queues(queues))
