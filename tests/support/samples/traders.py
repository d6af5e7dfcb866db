"""A seller and a buyer whose trades can be worked out by hand, for ideal, virtual and live runs."""

import numpy as np

from edgora.city.choices import Decision


class Steps:
    """A pricing policy that goes through a list."""

    seen = ()

    def __init__(self, asks):
        self.asks, Steps.seen = iter(asks), []

    def ask(self, server):
        Steps.seen.append(server)
        return np.array(next(self.asks))


class Thrifty:
    """A device policy that bids the ask of the server whose number ends the workload's name, if the task is worth it."""

    def decide(self, task):
        server = int(task.workload[-1])
        return Decision(server, bid=min(task.price, task.asks[server]))


def three_asks(period_s):
    """Server 0 asks 2.5, 9 and 0.25. In the middle of each period comes a task of 2 Mfuel, worth 4 for each."""
    server = {"speed": 2e7, "slots": 1, "forward": 0}
    leader = server | {"ask": 1, "pricing": {"model": "support.samples.traders:Steps", "asks": [2.5, 9, 0.25]}}
    arrivals = {"model": "bursts", "size": 1, "within_s": 0, "first_s": period_s / 2, "every_s": period_s}
    return {
        "enforce": True,
        "servers": [leader, *(server | {"ask": 50, "radio": False} for _ in range(3))],
        "fleet": {"ues": 1},
        "device": {"policy": "support.samples.traders:Thrifty"},
        "city": {"seconds": 3 * period_s, "pricing_ms": 1000 * period_s},
        "workloads": [{"name": "to0", "arrivals": arrivals, "fuel": 2e6, "price": 4, "deadline_ms": 60_000}],
    }
