"""The one way from a job's inputs to tasks, and back.

map, task submit -> driver --.      .-> scheduler (pure; graphs ask it in the node)
                              feeder -> POST /v1/tasks: the node prices, places and records
Executor -> pool.network ----'      '-> record: the job's name, budget and earlier tasks

the committees' logs -> follower -> outcomes -> results, or inputs back to the feeder
"""
