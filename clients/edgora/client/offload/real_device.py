"""Lets a device policy of the city decide the calls of `Client.offload`, from a real device's measurements.

This is the client's only use of the city. It needs numpy, so it is imported only once a policy is given.
"""

from collections.abc import Mapping
from itertools import count
from typing import Literal, NoReturn

import numpy as np

from edgora.city.choices import DEVICE_POLICIES, Decision, DeviceView, Here
from edgora.city.city import Site
from edgora.city.models import make_model
from edgora.city.settings import DeviceSettings
from edgora.client.offload.estimates import Forecast
from edgora.wire.errors import Refused

_SERVER = Site(0, 0)
"""Times are measured, so fuel is only their unit: what this server would compute in them."""
_SHAPE_FIX = "a real device has one server, number 0, and cannot split a call; train with one seller and shares=[1.0]"
_SAMPLE = Forecast(home_s=1, server_s=0.1, input_bytes=1, output_bytes=1, rate=1e6, delay_s=0)


class RealDevice:
    """A policy with the view that it gets. The arguments are as for `Client.offload`. Raises Refused."""

    def __init__(
        self,
        given: object,
        *,
        workload: str,
        within: float | None,
        compute_w: float | None,
        radio_w: float | None,
        joule_cost: float,
    ) -> None:
        self._workload, self._within = workload, within
        self._compute_w, self._radio_w, self._joule_cost = compute_w, radio_w, joule_cost
        is_named = isinstance(given, str | Mapping)
        self._name = repr(given) if is_named else getattr(given, "__name__", type(given).__name__)
        if isinstance(given, str | Mapping):
            self._policy = make_model(DEVICE_POLICIES, given if isinstance(given, str) else dict(given), "policy")
        else:
            self._policy = given() if isinstance(given, type) else given
        if not callable(getattr(self._policy, "decide", None)):
            self._refuse("has no method decide", "give a policy as in docs/city.md; wrap an agent in DeviceAgent")
        self.may_offload = type(self._policy) is not Here
        self._numbers, self._rng = count(), np.random.default_rng()
        self._began_s: float | None = None
        if type(self._policy) in DEVICE_POLICIES.built_in.values():  # an own one may learn from what it sees
            self._place(self._view(_SAMPLE, 0, 0))

    def decide(self, forecast: Forecast, now_s: float) -> Literal["here", "edge"]:
        self._began_s = self._began_s or now_s
        return self._place(self._view(forecast, next(self._numbers), 1000 * (now_s - self._began_s)))

    def _view(self, forecast: Forecast, number: int, now_ms: float) -> DeviceView:
        home_s = max(forecast.home_s, 1e-6)
        fuel = round(max(forecast.server_s, 1e-5) * _SERVER.speed)
        deadline_ms = 1000 * (self._within or 2 * home_s)
        return DeviceView(
            number=number,
            ue=0,
            workload=self._workload,
            now_ms=now_ms,
            fuel=fuel,
            input_bytes=forecast.input_bytes,
            output_bytes=forecast.output_bytes,
            deadline_ms=deadline_ms,
            left_ms=deadline_ms,
            splittable=False,
            planned_share=1.0,
            speed=max(1, round(fuel / home_s)),
            queue_ms=0.0,
            battery=1.0,
            rate_bits_s=8 * forecast.rate,
            radio_queue_ms=0.0,
            serving=0,
            servers=(_SERVER,),
            backlog_ms=(0.0,),
            lag_ms=(1000 * forecast.delay_s,),
            local_j=(self._compute_w or 0) * home_s,
            radio_j=(self._radio_w or 0) * forecast.transfer_s,
            settings=DeviceSettings(compute_w=self._compute_w, joule_cost=self._joule_cost or 0),
            rng=self._rng,
            power_w=self._radio_w or 0,
            retuned=lambda *_: self._refuse("tries another clock or power", "a real device can set neither"),
        )

    def _place(self, view: DeviceView) -> Literal["here", "edge"]:
        try:
            answer = self._policy.decide(view)
            place, share, speed, power_w, bid = Decision(*answer) if isinstance(answer, tuple) else Decision(answer)
            if place != "here":
                view.server(place)
        except Exception as error:  # such as that of a network whose input has another size
            if isinstance(error, Refused) and error.field == "policy":
                raise
            self._refuse(f"does not fit this device's view: {type(error).__name__}: {error}", _SHAPE_FIX)
        for name, value, own in ("clock", speed, view.speed), ("power", power_w, view.power_w), ("bid", bid, None):
            if value not in {None, own}:
                self._refuse(f"sets the {name}, which a real device cannot", "let it answer with a place alone")
        if place != "here" and share not in {0, 1}:
            self._refuse(f"sends a share of {share}", _SHAPE_FIX)
        return "here" if place == "here" or not share else "edge"

    def _refuse(self, what: str, fix: str) -> NoReturn:
        raise Refused(f"the policy {self._name} {what}", field="policy", fix=fix)
