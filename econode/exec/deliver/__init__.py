"""Stage 5: brings a command's files home, and reports them: at its end, or by `econode job`."""
