"""Long-running jobs: training, evaluation and solver runs.

queue      queues jobs, runs a limited number at a time, and cancels and resumes them
requests   the JSON types of requests, job records and events
folder     the files of a job on disk
process    the child process that runs a job
routes     the REST API
"""

from edgora.allocator.allocd.jobs.queue import Jobs, Limits

__all__ = ["Jobs", "Limits"]
