"""Task graphs: jobs whose steps take other steps' results as their inputs.

`graph` parses and validates a graph, `walk` schedules its tasks within the budget, and `inputs`
builds each task's input. `receipt` verifies afterwards how the results were made.
"""
