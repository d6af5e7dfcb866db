"""The tasks of a scenario: those of its workloads, or else the kernels and programs that its fleet draws."""

from collections.abc import Sequence
from functools import cache
from typing import TYPE_CHECKING, NamedTuple

from edgora.city.city import City
from edgora.city.jobs import MAX_JOBS, DecidedTask
from edgora.client import Order
from edgora.client.split import splittable
from edgora.deploy.load import kernel_arrivals
from edgora.deploy.scenario import Scenario
from edgora.ue.plan import Arrival, Fate
from edgora.ue.workload import draw_task
from edgora.wire.errors import Refused
from edgora.wire.tasks.module import module_digest
from edgora.wire.units import FINE_PER_WHOLE, Fuel, Millis, Octets

if TYPE_CHECKING:
    from edgora.compute.sandbox import Sandbox


_SAMPLES = 32
"""How many inputs of each kernel are run to learn their fuel. Later tasks take these in turn."""


class CountedTask(NamedTuple):
    """A job, and what only running it tells."""

    job: DecidedTask
    fuel_used: int
    margin: int | None = None
    """What it bids above the highest ask, in place of the job's price (`Fleet.margin`)."""
    fate: Fate = "settle"

    def __deepcopy__(self, memo: object) -> "CountedTask":
        return self

    def fine_price(self, asks: Sequence[int]) -> int:
        """Return its bid in wei per fuel, as a live phone sets it."""
        if self.margin is None:
            return self.job.fine_price
        if self.fate != "settle":
            return min(asks)
        return max(asks) + self.margin * (1 if max(asks) < FINE_PER_WHOLE else FINE_PER_WHOLE)


def errands_of(scenario: Scenario, city: City) -> list[CountedTask]:
    """Return the run's tasks in order of arrival."""
    if scenario.workloads:
        return [CountedTask(job, job.fuel) for job in city.jobs]
    if scenario.fleet.tasks > MAX_JOBS:
        raise Refused(f"fleet.tasks is {scenario.fleet.tasks:,}; the most is {MAX_JOBS:,}", field="fleet.tasks")
    samples: dict[tuple[str, bool], list[CountedTask]] = {}
    errands = []
    for number, arrival in enumerate(kernel_arrivals(scenario, city)):
        known = samples.setdefault((arrival.kernel, arrival.is_long), [])
        if is_new := len(known) < (1 if arrival.is_long else _SAMPLES):
            order = draw_task(arrival.kernel, arrival.seed, is_long=arrival.is_long, path=arrival.path).order
            known.append(errand_of(scenario, arrival, order))
        sample = known[-1 if is_new else number % len(known)]
        job = sample.job._replace(number=number, at_ms=arrival.at_ms, ue=arrival.ue)
        errands.append(sample._replace(job=job, margin=arrival.margin, fate=arrival.fate))
    return errands


def errand_of(scenario: Scenario, arrival: Arrival, order: Order) -> CountedTask:
    """Return the errand of an order, which is run once in the real sandbox to count its fuel."""
    from edgora.compute.limits import MAX_WALL_MS, Limits

    limits = Limits(Fuel(order.fuel_limit), order.memory_pages, Octets(order.output_octets), Millis(MAX_WALL_MS))
    result = _sandbox().run(
        order.module, order.plaintext, limits, digest=module_digest(order.module), runtime=order.runtime
    )
    job = DecidedTask(
        number=-1,
        at_ms=arrival.at_ms,
        ue=arrival.ue,
        workload=arrival.kernel,
        fuel=order.fuel_limit,
        input_bytes=len(order.plaintext),
        output_bytes=order.output_octets,
        deadline_ms=scenario.fleet.patience_ms,
        desired_ms=scenario.fleet.desired_ms,
        price=0,
        is_splittable=splittable(arrival.kernel),
    )
    return CountedTask(job, result.fuel_used, arrival.margin, arrival.fate)


@cache
def _sandbox() -> "Sandbox":
    from edgora.compute.sandbox import Sandbox  # a scenario with workloads needs no wasmtime

    return Sandbox()
