"""From frames and own operations to executed batches: the driver of the cores."""
