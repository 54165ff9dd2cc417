"""Stage 1: turns what a user or a program has given into one frozen value, `options.Options`."""
