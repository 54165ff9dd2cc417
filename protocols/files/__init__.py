"""Files that tasks name beside their inputs and results: their trees, holders and transfers."""
