"""The formats of `econode exec`: manifests of folders, and requests to a command's seller."""
