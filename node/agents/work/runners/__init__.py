"""The runners: one module for each kind of program that a capability can be.

`node/agents/work/executor.py` passes each input to the first runner that takes its capability. The
runner starts or calls the program, and returns its output or a failure. `base` has the interface.
"""

RUNNERS = (
    "files:Staged",
    "native:Native",
    "sandboxed:Sandboxed",
    "functions:Functions",
    "commands:Commands",
    "services:Services",
)
"""As `module:class`. A capability gets the first runner that takes it."""
