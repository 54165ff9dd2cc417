"""Replicated data as authenticated logs, and the views that are pure folds over them."""

from identity import legacy

legacy.install()
