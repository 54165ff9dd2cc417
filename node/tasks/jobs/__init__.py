"""Jobs: the tasks of one `map`, submission, graph or Executor, under one id.

A program opens a job, which begins a run (one attempt at the job). `service` admits each request
for tasks, and the tasks are recorded once they are signed. `settling` counts their cost as they
end, and `store` saves the records.

The record gives lists, progress and cost, holds the job to its budget, and tells a later run which
inputs already have a task.
"""
