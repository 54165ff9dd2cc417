"""The capabilities `python` and `wasm`: code that comes with its task, run in a sandbox."""
