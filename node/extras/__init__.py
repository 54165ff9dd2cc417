"""Features that pooling machines, sharing models and sharing a memory do not need.

They are kept working, but a reader of the rest never has to open one.

An extra may import every subject. The rest of the node imports no extra: it finds their modules by
name, and their services by class. `tests/test_subjects.py` lists the few exceptions.
"""
