"""Stage 4: uploads and orders the command, and passes on its streams until it has an `Ending`."""
