"""What peers copy from one another beside the ordered log: blobs and their own logs."""
