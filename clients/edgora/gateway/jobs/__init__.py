"""Every request that computes is a job, whether its caller waits for it or not.

`job` is one of them, `runner` runs and cancels them all, and `store` keeps them on the disk. After a restart, an unfinished
job runs again from its stored `request`, and the client's journal gives it the tasks that it had signed.
"""

from edgora.gateway.jobs.job import GatewayJob, JobState, Output
from edgora.gateway.jobs.request import JobRequest
from edgora.gateway.jobs.runner import JobPlan, Jobs

__all__ = ["GatewayJob", "JobPlan", "JobRequest", "JobState", "Jobs", "Output"]
