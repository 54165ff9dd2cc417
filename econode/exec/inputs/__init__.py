"""Reads the inputs of `--each`, and fills them into the command.

`sources` reads lines, patterns and `tables`; `confinement` limits those of an agent.
`placeholders` makes each input's command.
"""
