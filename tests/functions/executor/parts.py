"""Parts of an Executor for tests without a node."""

from econode.functions.dispatcher import Dispatcher
from econode.functions.results.endings import CallCompleter
from econode.functions.results.review import Review
from econode.functions.scheduling.model import ItemStage, Policy


def make_endings(folder, cache=None, arrivals=None, *, trusted=(), workers=0):
    dispatcher = Dispatcher(Policy(workers), lambda _, first, second: first == second)
    return CallCompleter(folder, cache, dispatcher, Review(dispatcher, (), trusted), arrivals)


def send(call, endings):
    """Submit a call as one that a seller has."""
    endings.dispatcher.submit(call, ItemStage.IN_TASK)
    return call
