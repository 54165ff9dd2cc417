"""The runners: one module for each kind of program that a capability can be."""

RUNNERS = (
    "files:Staged",
    "native:Native",
    "sandboxed:Sandboxed",
    "functions:Functions",
    "commands:Commands",
    "services:Services",
)
"""As `module:class`. A capability gets the first runner that takes it."""
