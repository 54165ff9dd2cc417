"""A script whose calls must see what they would in a pool of one process: `python THIS HOME`."""

import dataclasses
import functools
import itertools
import sys
import threading
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context

import numpy

import econode

LOADS = []
MODEL = None
ABSENT = object()
LOCK = threading.Lock()
WEIGHTS = numpy.zeros(500_000)
SCALE = 1


def load():
    with LOCK:
        LOADS.append(1)
    return len(LOADS)


@functools.cache
def get_model():
    return load()


def cached(_):
    return get_model(), tuple(get_model.cache_info())


def lazy_global(_):
    global MODEL
    was_loaded = MODEL is not None
    MODEL = MODEL or load()
    WEIGHTS[0] += 1
    return was_loaded, float(WEIGHTS[0])


def default(number, seen=[], given=ABSENT):  # noqa: B006
    seen.append(number)
    return seen[:], given is ABSENT


@dataclasses.dataclass
class Job:
    count: int = 0
    total = 0

    def run(self, _=None):
        self.count += 1
        Job.total += 1
        return self.count, Job.total, get_model.cache_info().hits, get_model()


def with_list(items, _):
    items.append(load())
    return items


def scaled(number):
    return SCALE * number


STEPS = []
for step in range(2):

    def add(number, step=step):
        return number + step

    STEPS.append(add)


def made_in_a_loop(number):
    return [each(number) for each in STEPS]


def run_all(make_pool):
    functions = cached, lazy_global, default, Job().run, functools.partial(with_list, [])
    cases = [*zip((*functions, made_in_a_loop), itertools.repeat(int)), (Job.run, Job)]
    for function, make in cases:
        with make_pool() as pool:
            yield [pool.submit(function, make(number)).result() for number in range(3)]
    with make_pool(initializer=get_model) as pool:
        yield [pool.submit(cached, number).result()[0] for number in range(3)]


if __name__ == "__main__":
    plain = functools.partial(ProcessPoolExecutor, 1, get_context("fork"))
    node = econode.connect(sys.argv[1])
    away = functools.partial(econode.Executor, local=0, checks="none", node=node)
    for expected, found in zip(list(run_all(plain)), run_all(away), strict=True):
        assert found == expected, (found, expected)
    with away() as pool:
        for SCALE in (1, 1, 2, 2, 1):
            assert pool.submit(scaled, 3).result() == 3 * SCALE
            assert pool.submit(lambda given=ABSENT: given is ABSENT).result()
