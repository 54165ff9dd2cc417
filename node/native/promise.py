"""The name, version and specification of the capability `native`, which runs buyers' functions.

A capability is a type of task. Its specification is a public text that says what sellers promise to
do, and is part of the capability's id.
"""

from econode.machine.environments import format_capability_version
from econode.machine.numeric_profile import NUMERIC_PROFILE
from econode.machine.package_index import MACHINE, PYTHON
from econode.runtime.function_call import CAPABILITY

NAME = CAPABILITY
TARGET = "node.native.child:serve"
"""The `target` that identifies the capability in config.toml.

Unlike other targets it is never called in a normal worker process, only in the sandbox.
"""
PROGRAMS_ALLOWED = "functions may start processes and this system's programs, inside the sandbox"
PROGRAMS_UNDECIDED = (
    "functions cannot start processes or programs here, so such calls go back to their buyers"
)
PROGRAMS_REMEDY = (
    "run `econode up` on a terminal, or set programs = true or false in the [[capability]] of"
    f" {NAME} in config.toml"
)
_SPECIFICATION = f"""\
{NAME} {{}}. Input: a list of files (a lock of wheels, a pickled function, the files that it
reads) and its pickled arguments. Output: the files that it returned, and its value or exception.
The function runs in CPython {{}} on {MACHINE}, without a network. If the seller allows it, the
function may start processes and the seller's system programs, which end with the call.
Numeric profile: {" ".join(f"{key}={value}" for key, value in sorted(NUMERIC_PROFILE.items()))}
"""


def make_version_and_spec(python: str) -> tuple[str, str]:
    """Return the capability's version and specification for a minor version of Python.

    They are equal on all sellers, whichever Python runs their nodes.
    """
    version = format_capability_version(python, MACHINE)
    return version, _SPECIFICATION.format(version, python)


VERSION, SPECIFICATION = make_version_and_spec(PYTHON)
