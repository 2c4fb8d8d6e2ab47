"""A supervised pool of worker processes, for work that must not delay the HTTP event loop.

A service creates a ``job.Job`` on its process's ``pool.WorkerPool``. The job's entry point runs in a worker process and
receives a ``context.JobContext``. `ottla start` imports ``settings``, so this module imports nothing.
See docs/design/services.md#worker-processes.
"""
