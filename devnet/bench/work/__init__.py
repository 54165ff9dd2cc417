"""Benchmarks that run identical work on Econode, Ray, Dask and a process pool.

`compare` runs the tasks in `others`, and `functions` runs the Python functions in `program`.
`scale` runs the large jobs in `scale_program`.
"""
