"""`econode.Executor`: runs a program's own functions on other nodes and on its own machine.

`executor.py` is the entry point. `capture/` pickles a submitted function, locks its packages, and
makes a `FunctionCall`. `scheduling/` decides where each call runs and which results are checked,
and `dispatcher.py` hands its actions to three packages. `local/` runs calls on the buyer's machine.
`remote/` buys runs from sellers, which use `econode.runtime`. `results/` reviews each outcome,
saves its files, and completes the call's future.

Throughout the package, a partner is a seller that the Executor buys from, a `PickledFunction` is a
pickled function with its locked packages, and own modules are the user's source files.
"""

import sys

if sys.platform == "win32":
    raise ImportError(
        "Econode's Executor and Pool need Linux or macOS, and this is Windows:"
        " run this program inside WSL (docs/reference/installing.md)"
    )
