"""The same tasks on Econode, Ray and Dask."""
