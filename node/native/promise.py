"""The name, version and specification of the capability `native`."""

from econode.machine.environments import CAPABILITY_VERSION
from econode.machine.numeric_profile import NUMERIC_PROFILE
from econode.machine.package_index import MACHINE, PYTHON
from econode.runtime.function_call import CAPABILITY

NAME, VERSION = CAPABILITY, CAPABILITY_VERSION
TARGET = "node.native.child:serve"
"""Marks the capability in config.toml. The executor never calls it in an ordinary worker."""
SPECIFICATION = f"""\
{NAME} {VERSION}. Input: a list of files (a lock of wheels, a pickled function, the files that it
reads) and its pickled arguments. Output: the files that it returned, and its value or exception.
The function runs in one process of CPython {PYTHON} on {MACHINE}, without a network.
Numeric profile: {" ".join(f"{key}={value}" for key, value in sorted(NUMERIC_PROFILE.items()))}
"""
