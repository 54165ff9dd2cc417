"""The cheating participants of the market simulator, and the attacks that combine them.

`attacks` lists the attacks by name; most other modules define the cheats on one topic.
"""
