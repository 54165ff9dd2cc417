"""Plays the other owners for the examples: a process beside each agent of `econode devnet --run`.

On a real network each owner calls `.serve()` on its own machine, and this file is not needed.
"""

import multiprocessing
import os
import time
from contextlib import ExitStack, contextmanager

import econode


@contextmanager
def owners(count, offer):
    """For the time of the block, owner n offers the capabilities that `offer(n)` lists."""
    homes = list(filter(None, os.environ.get("DEVNET_HOMES", "").split(os.pathsep)))
    if len(homes) < count:
        raise SystemExit(f'this needs {count} owners: econode devnet --nodes {count + 1} --run "…"')
    context, pipes = multiprocessing.get_context("spawn"), []
    with ExitStack() as stack:
        for number, home in enumerate(homes[:count]):
            ours, theirs = context.Pipe()
            process = context.Process(target=work, args=(offer, number, home, theirs))
            process.start()
            theirs.close()
            stack.callback(process.join)
            pipes.append(stack.enter_context(ours))
        try:
            wait_for([name for pipe in pipes for name in pipe.recv()])
        except EOFError:
            raise SystemExit("an owner could not offer its work") from None
        yield


def work(offer, number, home, pipe):
    with ExitStack() as stack:
        try:
            pipe.send([stack.enter_context(each.offered(home))["name"] for each in offer(number)])
        except (econode.Error, BrokenPipeError) as error:
            raise SystemExit(f"owner {number}: {error}") from None
        pipe.poll(None)  # until the other end closes


def wait_for(names):
    """Until the requester's node knows all offers."""
    with econode.connect() as node:
        for _ in range(600):
            found = node.ask("GET", "/v1/capabilities")["capabilities"]
            if sum(len(each["agents"]) for each in found if each["name"] in names) >= len(names):
                return
            time.sleep(0.1)
    raise SystemExit("the committee has not ordered the owners' offers within a minute")
