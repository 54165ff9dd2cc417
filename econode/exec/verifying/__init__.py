"""`econode exec --check`: runs a command at several owners' machines, and compares the results.

A *witness* is a machine that runs the command. `recruiting` finds them, and `witnesses` runs the
command there. `results` lists the parts in which two results differ, with the help of `files`,
`texts` and `binaries`. `voting` draws the verdict, `concluding` acts on it, and `single` leads one
command through all of that. docs/adr/0129-checking-commands.md gives the reasons.
"""
