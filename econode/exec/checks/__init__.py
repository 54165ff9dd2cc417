"""Runs a command at several owners' machines, and compares the results: `--check`.

`checked_command` leads one command. The `recruiter` finds the `witnesses`: the machines that run
it. `comparison` compares two results, by `files`, `texts` and `binaries`; `timings` guesses which
words are times. `vote` draws the verdict, on which `conclusion` acts.
docs/adr/0129-checking-commands.md gives the reasons.
"""
