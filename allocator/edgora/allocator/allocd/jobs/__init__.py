"""Long-running jobs: training, evaluation and solver runs.

Jobs need no bus and no node. A new kind of job gets its request type in `requests` and its code in `process`.

queue      queues jobs, runs a limited number at a time, and cancels and resumes them
requests   the JSON types of requests, job records and events
folder     the files of a job on disk
process    the child process that runs a job
routes     the REST API

Work that takes seconds needs no job:

problem_routes   the REST API that lists, draws, solves and scores
short_runner     the child process that answers it
short_work       the requests' types, and the code in that process
catalogue        what the installed papers offer
"""

from edgora.allocator.allocd.jobs.queue import Jobs, Limits

__all__ = ["Jobs", "Limits"]
