"""Runs unmodified programs at a partner: `econode exec`.

The command (`commands/`) reads and writes the project's files. Its node finds sellers, buys the
run, and passes the command's requests on (`bids`, `buying`, `channel`). The seller answers them
(`serving`, `storage`), hands the order to the feature `runs` (`ware`), and executes the program in
a container when its turn has come (`running`).
"""
