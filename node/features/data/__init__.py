"""Application data: values that each peer publishes in its own signed log."""
