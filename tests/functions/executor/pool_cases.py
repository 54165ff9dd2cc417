"""A script that prints how a pool behaves. Its argument names the module whose `Pool` it uses."""

import importlib
import itertools
import json
import os
import pickle
import queue
import signal
import sys
import threading

import tests.functions.executor.alone  # noqa: F401 (replaces the node)

Pool = importlib.import_module(sys.argv[1]).Pool
STATE = []


def attempt(function, *args):
    try:
        return function(*args)
    except Exception as error:  # its class is what is compared
        return f"{type(error).__module__}.{type(error).__name__}"


def drain(results):
    return [attempt(next, results) for _ in range(7)]


def invert(number):
    return 1 / number


def broken():
    yield from (1, 2, 4)
    raise KeyError


def remember(item):
    STATE.append(item)
    return list(STATE)


def maps(pool):
    for size in (None, 1, 7):
        yield pool.map(invert, iter(range(1, 300)), size)
        yield pool.starmap(max, [(1, 2), [3, 4, 5], "ab"], size)
        yield attempt(pool.map, invert, [1, 0, 2], size)
    yield pool.apply(int, ["11"], {"base": 2})
    yield attempt(pool.map_async, invert, broken())
    yield attempt(pool.starmap_async(max, [1]).get)
    yield attempt(pool.apply_async(None).get)
    yield pool.map_async(invert, []).get(0)


def iterators(pool):
    for size in (1, 2):
        yield drain(pool.imap(invert, [1, 2, 0, 4, 5], size))
        yield drain(pool.imap(invert, broken(), size))
        yield drain(pool.imap(invert, [1, 2, broken(), 4], size))
        yield sorted(pool.imap_unordered(invert, range(1, 9), size))
    yield attempt(pool.imap, invert, [], 0)
    yield list(itertools.islice(pool.imap(abs, itertools.count()), 600))


def feedback(pool):
    inputs = queue.Queue()
    results = pool.imap(invert, iter(inputs.get, None))
    yield attempt(results.next, 0.01)
    pool.close()
    for number in (1, 2, None):
        inputs.put(number)
        yield attempt(next, results)
    pool.join()


def callbacks(pool):
    seen = []
    for items in ([1, 2], [0, 0], []):
        result = pool.map_async(invert, items, 1, seen.append, seen.append)
        result.wait()
        yield result.successful(), repr(seen)
    pool.apply_async(abs, [4], callback=lambda x: pool.map_async(abs, [x], 1, seen.append)).wait()
    pool.close()
    pool.join()
    yield seen[-1]


def termination(pool):
    errors = []
    stopped = threading.Event()
    endless = pool.apply_async(signal.pause, error_callback=errors.append)
    yield attempt(endless.get, 0.01), attempt(endless.successful), attempt(pool.join)
    pool.apply_async(int, callback=lambda _: (pool.terminate(), stopped.set()))
    stopped.wait()
    pool.join()
    yield endless.ready(), errors, attempt(endless.get, 0)
    yield attempt(pool.apply, int), attempt(pool.imap, abs, []), attempt(pool.__enter__)


def processes(pool):
    yield "Error" in attempt(pickle.dumps, pool)
    yield attempt(Pool, 0), attempt(Pool, 1, 1), attempt(Pool, 1, None, (), 0.5)
    with Pool(1, remember, ["first"], 2) as other:
        yield other.map(remember, range(5), 1)
        process = other.apply(os.getpid)
    yield attempt(os.kill, process, 0)


if __name__ == "__main__":
    found = {}
    for case in (maps, iterators, feedback, callbacks, termination, processes):
        with Pool(2) as opened:
            found[case.__name__] = list(case(opened))
    print(json.dumps(found))
    unclosed = Pool(1)
    unclosed.apply_async(signal.pause)  # the program must end all the same
