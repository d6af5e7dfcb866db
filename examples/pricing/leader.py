"""A Stackelberg game: a server posts its price, and each phone buys if its task is worth that much.

If worth is uniform between the server's cost c and a top v, the best price is (c + v) / 2, and half of the tasks buy.
The server knows neither v nor the number of tasks.
"""

from pathlib import Path

import numpy as np

from edgora.city.choices import Decision, DeviceView
from edgora.city.prices import ServerView
from edgora.deploy.scenario import load
from edgora.lab.policy_sim import run_virtual


class Follower:
    """A device policy that pays the posted price, or computes the task itself."""

    def decide(self, task: DeviceView) -> Decision | str:
        ask = task.asks[task.serving]
        return Decision("edge", bid=ask) if task.price >= ask else "here"


class Leader:
    """A pricing policy that tries two prices, fits a line to its sales, and asks what earns most on that line."""

    def __init__(self) -> None:
        self.tries = [7.0, 2.0]
        self.sales: list[tuple[float, int]] = []

    def ask(self, server: ServerView) -> float:
        if server.now_ms:
            self.sales.append((server.ask, server.tasks))
        if self.tries:
            return self.tries.pop(0)
        slope, at_zero = np.polyfit(*zip(*self.sales, strict=True), deg=1)
        return (server.cost - at_zero / slope) / 2 if slope < -0.01 else server.ask


def main() -> None:
    figures = run_virtual(load(Path(__file__).with_name("leader.toml"))).figures()
    print(f"the leader asks {figures['server0.last_ask']:.2f}; theory says 5")
    for name, theory in {"revenue": 25, "profit": 22.5, "welfare": 33.75}.items():
        print(f"{name} for each task: {figures[name] / figures['tasks']:.1f} gwei; theory says {theory}")


if __name__ == "__main__":
    main()
