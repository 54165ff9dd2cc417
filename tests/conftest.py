"""Settings for all tests, in each of the worker processes."""

import gc
import os
import signal
import sys

from hypothesis import settings

import node.network.links  # noqa: F401  (lets libp2p load without coincurve)
from tests.pyenv import hide_pyenv

pytest_plugins = (
    "tests.placing",
    "tests.fixtures",
    "tests.sampling",
    "tests.skips",
    "tests.timing",
)

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    # Whoever runs the tests in the background ignores Ctrl-C, and processes inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
for number in (signal.SIGHUP, signal.SIGQUIT):
    if signal.getsignal(number) is signal.SIG_IGN:  # as under nohup; a handler is not inherited
        signal.signal(number, lambda *_: None)
# Each of the hundreds of processes would compile all its modules anew, a third of its start.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False
if int(os.environ.get("HF_HUB_ETAG_TIMEOUT", 0)) > 3_600:  # weeks overflow the hub client's poll
    os.environ["HF_HUB_ETAG_TIMEOUT"] = "3600"
os.environ.pop("COLUMNS", None)  # xdist sets it, and what no terminal shows has no width
os.environ["OTEL_INSTRUMENTATION_A2A_SDK_ENABLED"] = "false"  # it warns of its own old tracing
hide_pyenv()
gc.set_threshold(20_000)  # imports and simulations make many objects, and few cycles


def pytest_collection_finish() -> None:
    """What is loaded stays: the garbage collector need not look through it again and again."""
    gc.collect()
    gc.freeze()


# No test asserts how fast it is: a loaded machine is no failure. One source tries one set of cases.
settings.register_profile("untimed", deadline=None, derandomize=True)
settings.load_profile("untimed")
