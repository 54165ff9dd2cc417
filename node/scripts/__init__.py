"""The capabilities `python` and `wasm`: code that comes with its task, run in a sandbox.

input -> sandbox (a script) or modules (WASI) -> runs -> engine <-> wasi, wasi2 <-> disk
"""
