"""The market simulator's referee, which checks each batch with code independent of the real rules.

`fold` rebuilds the state from the log, `referee` runs the checks, and the other modules check one
topic each.
"""
