"""Takes this machine's system along to a seller.

`choosing` decides for each seller whose system runs the command, by the `answers` that the user has
given. `offering` words the question, `bundling` lists the system, and `sending` supplies its files.
"""
