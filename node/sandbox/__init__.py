"""Confines buyers' code on a seller's machine, for commands and functions alike.

`containers/` runs a program under bubblewrap, and `packages/` installs its Python and libraries.
The modules here build the Landlock and seccomp rules (`confinement`, `system_calls`), tie a
sandbox's processes to the node (`tether`), and handle folders with untrusted content (`folders`).
"""
