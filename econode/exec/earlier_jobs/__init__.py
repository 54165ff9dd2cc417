"""Acts on jobs that began earlier: `econode job fetch`, `undo` and `logs`, and `exec --forget`."""
