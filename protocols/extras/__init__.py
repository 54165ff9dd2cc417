"""The decisions of the features in `node/extras/`."""
