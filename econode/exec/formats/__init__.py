"""The formats of commands: manifests of folders, and requests to a seller. They do no I/O."""
