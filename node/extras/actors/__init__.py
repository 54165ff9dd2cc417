"""Actors: stateful programs that are replicated on several nodes, called their hosts.

A call goes from the API through `service.py` to `driver.py`, which exchanges messages with the
other hosts. On the host that runs the actor, `runner.py` passes the call to a worker process. The
resulting changes are replicated, and each host writes them to `store.py`. `registry.py` reads from
the committee's state which actors are deployed.
"""
