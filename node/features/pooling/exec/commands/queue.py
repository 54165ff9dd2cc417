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
    from node.commands.queues import explain_old_node, fetch_queues, render_queues

    with open_client(home) as client:
        queues = fetch_queues(client, is_local=False)
    if queues is None:
        raise explain_old_node()
    show(queues, json, lambda: render_queues(queues))
