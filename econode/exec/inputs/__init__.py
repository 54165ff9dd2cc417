"""Reads the inputs of `--each`, and fills them into the command.

`sources` reads lines, patterns and `tables`; `confinement` limits those of an agent.
`placeholders` makes each input's command. It puts `markers` in place of the placeholders, and asks
`programs` which words are code. In a shell's script, `shell_quoting` chooses how each value is
written, and `shell_evaluation` finds those that the shell would evaluate; both read the tree of
`shell_syntax`. A value in code must be within its `limits`.
"""
