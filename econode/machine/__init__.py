"""What buyers and sellers learn of their own machine: its size, cache, processor and packages."""
