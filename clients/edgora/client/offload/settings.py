"""The arguments of `Client.offload`, checked."""

import math
from collections.abc import Callable
from dataclasses import dataclass, field
from importlib.util import find_spec
from numbers import Real
from typing import Any, Literal

from edgora.client.maps.calls import FunctionWork
from edgora.client.offload.estimates import Forecast
from edgora.foundation.extras import install_command
from edgora.wire.errors import Refused


@dataclass(kw_only=True)
class OffloadSettings:
    """Raises Refused."""

    function: Callable[..., Any]
    new_work: Callable[[], FunctionWork]
    """Captures the function as it is now."""
    forget: Callable[[bytes], None]
    """Frees the journal's memory of a task."""
    varies: bool
    audit: bool | None
    budget: int | None
    within: float | None
    given_policy: object
    compute_w: float | None
    radio_w: float | None
    joule_cost: float
    policy: Callable[[Forecast, float], Literal["here", "edge"]] | None = field(init=False, default=None)
    tries_server: bool = field(init=False, default=True)

    def __post_init__(self) -> None:
        if type(self.varies) is not bool:
            raise Refused(f"varies is {self.varies!r:.60}", field="varies", fix="give True or False")
        for name in ("within", "compute_w", "radio_w", "joule_cost"):
            value = getattr(self, name)
            number = float(value) if type(value) is not bool and isinstance(value, Real) else math.nan
            if not (value is None or 0 < number < math.inf or (number == 0 and name == "joule_cost")):
                raise Refused(f"{name} cannot be {value!r:.60}", field=name, fix="give a number above 0")
        for name in ("compute_w", "radio_w"):
            if getattr(self, name) is None and (self.compute_w or self.radio_w or self.joule_cost):
                raise Refused(f"an estimate of energy needs {name}", field=name, fix="state that power in watts")
        if self.given_policy is not None:
            if find_spec("numpy") is None:
                raise Refused("a policy of the city needs numpy", field="policy", fix=install_command("lab"))
            from edgora.client.offload.real_device import RealDevice  # only now: the city needs numpy

            device = RealDevice(
                self.given_policy,
                workload=getattr(self.function, "__name__", ""),
                within=self.within,
                compute_w=self.compute_w,
                radio_w=self.radio_w,
                joule_cost=self.joule_cost,
            )
            self.policy, self.tries_server = device.decide, device.may_offload
        elif self.joule_cost:
            raise Refused("the default policy weighs only time", field="joule_cost", fix='add policy="greedy"')
