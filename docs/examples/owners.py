"""The sellers' side of the examples in which a buyer hires several owners.

    python boosting.py --sell        beside a partner's node: plays all owners, until Ctrl-C
    python boosting.py --sell=0,2    the same for some owners; other nodes play the rest
    python boosting.py               beside your node: buys from them

Under `econode devnet --run`, the buyer starts a process beside each other node instead. Real owners
would each call `.serve()` on their own machine, without this file.
"""

import argparse
import multiprocessing
import os
import shlex
import signal
import sys
import threading
import time
from contextlib import ExitStack, closing, contextmanager, suppress

import econode

POLL_S = 0.1
SEEN_S, ORDERED_S = 3, 60
"""How long to wait for offers that a partner has made, and for those that this program makes."""
HOMES = list(filter(None, os.environ.get("DEVNET_HOMES", "").split(os.pathsep)))
"""The other nodes of `econode devnet --run`."""

_parser = argparse.ArgumentParser(allow_abbrev=False)
_parser.add_argument(
    "--sell", nargs="?", const="", metavar="0,1", help="play these owners, or all; do not buy"
)
OPTIONS, ARGUMENTS = _parser.parse_known_args()


@contextmanager
def owners(count, offer, name):
    """Yield the buyer's node once other nodes sell `name-0` to `name-(count - 1)`.

    `offer(n)` lists the capabilities of owner n: first `name-n`, then any for votes. With `--sell`,
    offer them and exit, without running the block.
    """
    try:
        with econode.connect() as node, ExitStack() as stack:
            _require_trading(node)
            if OPTIONS.sell is not None:
                _sell(offer, _choose_owners(count))
                raise SystemExit(0)
            _start_sellers(stack, offer, count, HOMES[:count])
            names = [f"{name}-{number}" for number in range(count)]
            _wait_for(node, names, ORDERED_S if HOMES else SEEN_S)
            yield stack.enter_context(closing(_Buyer(node, names)))
    except econode.Error as error:
        raise SystemExit(str(error)) from None


@contextmanager
def rivals(count, offer, name):
    """Yield the buyer's node once `count` nodes of a devnet sell `name`, and can check it."""
    if len(HOMES) < count:
        raise SystemExit(f'this needs {count} owners: econode devnet --nodes {count + 1} --run "…"')
    with econode.connect() as node, ExitStack() as stack:
        _start_sellers(stack, offer, count, HOMES[:count])
        deadline = time.monotonic() + ORDERED_S
        while count_sellers(node, name) < count:
            if time.monotonic() > deadline:
                raise SystemExit(f"the owners' offers were not ordered within {ORDERED_S} s")
            time.sleep(POLL_S)
        yield node


class _Buyer:
    """A node's client that gives up when an owner leaves, and cancels its open tasks at the end.

    A plain client waits for a seller until the task's deadline, which is a week by default.
    """

    def __init__(self, node, names):
        self._node, self._names, self._open = node, names, {}

    def __getattr__(self, name):
        return getattr(self._node, name)

    def submit(self, capability, data, **terms):
        task = self._node.submit(capability, data, **terms)
        self._open[task] = capability
        return task

    def wait(self, task, accept=None):
        while self._node.task(task)["state"] in ("opened", "bidding", "working"):
            if not count_sellers(self._node, self._open[task]):
                _wait_for(self._node, self._names, SEEN_S)
            time.sleep(POLL_S)
        result = self._node.wait(task, accept=accept)
        del self._open[task]
        return result

    def run(self, capability, data, **terms):
        return self.wait(self.submit(capability, data, **terms))

    def close(self):
        if self._open and self._node.ask("GET", "/v1/status")["trading"]["works"]:
            for task in self._open:
                with suppress(econode.Refused):  # the task has ended
                    self._node.cancel(task)


def count_sellers(node, name):
    """The number of other nodes that are online, and would run a task of this capability."""
    order = {"capability": name, "count": 1}
    try:
        plan = node.ask("POST", "/v1/tasks/plan", params={"presence": True}, body=order)
    except econode.Refused as error:
        if error.type == "unknown-capability":
            return 0
        raise
    return len(plan["bidders"]) - len(plan["absent"])


def _require_trading(node):
    trading = node.ask("GET", "/v1/status")["trading"]
    if not trading["works"]:
        raise SystemExit(f"{trading['reason']}; {trading['remedy']}")


def _choose_owners(count):
    numbers = [str(number) for number in range(count)]
    chosen = set(OPTIONS.sell.split(",") if OPTIONS.sell else numbers)
    if not chosen.issubset(numbers):
        raise SystemExit(f"expected owners among --sell={','.join(numbers)}, got {OPTIONS.sell!r}")
    return sorted(map(int, chosen))


@contextmanager
def _offer_all(offer, numbers, home=None):
    """Offer these owners' capabilities through one node.

    A node has one vote. If it plays several owners, it leaves out the capabilities for votes.
    """
    with ExitStack() as stack:
        for number in numbers:
            own, *for_votes = offer(number)
            for capability in (*for_votes, own) if len(numbers) == 1 else (own,):
                stack.enter_context(capability.offered(home))
        yield


def _sell(offer, numbers):
    for ending in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending, signal.default_int_handler)
    with _offer_all(offer, numbers):
        with suppress(KeyboardInterrupt):
            print(f"selling as owners {numbers} until Ctrl-C; the buyer can start", flush=True)
            threading.Event().wait()
        try:
            with econode.connect() as node:
                node.ask("GET", "/v1/status")
        except econode.NotRunning:
            os._exit(0)  # each withdrawal would wait a minute for the node to return


def _start_sellers(stack, offer, count, homes):
    """Share the owners among a devnet's nodes, with a process for each, until `stack` closes."""
    context, pipes = multiprocessing.get_context("spawn"), []
    for first, home in enumerate(homes):
        ours, theirs = context.Pipe()
        numbers = range(first, count, len(homes))
        process = context.Process(target=_work, args=(offer, numbers, home, theirs))
        process.start()
        theirs.close()
        stack.callback(process.join)
        pipes.append(stack.enter_context(ours))
    try:
        for pipe in pipes:
            pipe.recv()
    except EOFError:
        raise SystemExit("an owner could not offer its work") from None


def _work(offer, numbers, home, pipe):
    try:
        with _offer_all(offer, numbers, home):
            pipe.send("offered")
            pipe.poll(None)  # until the other end closes
    except (econode.Error, BrokenPipeError) as error:
        raise SystemExit(f"owners {list(numbers)}: {error}") from None


def _wait_for(node, names, seconds):
    deadline = time.monotonic() + seconds
    while missing := [n for n, name in enumerate(names) if not count_sellers(node, name)]:
        if time.monotonic() > deadline:
            option = "--sell" + f"={','.join(map(str, missing))}" * (len(missing) < len(names))
            program = f"docs/examples/{os.path.basename(sys.argv[0])}"
            command = shlex.join([".venv/bin/python", program, *ARGUMENTS, option])
            raise SystemExit(
                f"this example needs {len(names)} owners, and no other node that is online sells "
                f"{', '.join(names[n] for n in missing)}\n"
                "One partner can play them, by running this in the clone, beside their own node:\n"
                f"    {command}"
            )
        time.sleep(POLL_S)
