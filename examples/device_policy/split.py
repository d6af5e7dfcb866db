"""Compare a device policy with two baselines, for headsets with slow and fast processors. Draws split.png.

The experiment runs in virtual time, so it needs no platform.
"""

import subprocess
import tempfile
from pathlib import Path

import pandas as pd
from matplotlib.figure import Figure

from edgora.city.choices import DeviceView

POLICIES = {"here": "all on the headset", "edge": "all on the server", "split:Balanced": "split between both"}


class Balanced:
    """A device policy that splits each frame so that the headset and its server finish at the same time."""

    def decide(self, task: DeviceView) -> str | tuple[str, float]:
        here_ms, edge_ms = task.estimate_ms("here"), task.estimate_ms("edge")
        share = here_ms / (here_ms + edge_ms)
        return ("edge", share) if task.estimate_ms("edge", share) < here_ms else "here"


def run_experiment() -> pd.DataFrame:
    """Return one row for each policy, speed and seed."""
    with tempfile.TemporaryDirectory() as out:
        command = ["edgora", "experiment", "headsets", "--time", "virtual", "--seeds", "1..2", "--out", out]
        command += ["--set", "city.seconds=1", "--set", "city.warmup_s=0"]
        command += ["--sweep", f"device.policy={','.join(POLICIES)}"]
        command += ["--sweep", "device.speed=1000000000,2000000000,4000000000"]
        # The experiment imports `split:Balanced` from its working directory.
        subprocess.run(command, cwd=Path(__file__).parent, check=True, stdout=subprocess.DEVNULL)
        return pd.read_csv(Path(out, "results.csv"))


def main() -> None:
    costs = run_experiment().pivot_table("cost", index="device.speed", columns="device.policy")
    figure = Figure(figsize=(5, 3), layout="constrained")
    axes = figure.subplots()
    for policy, label in POLICIES.items():
        print(f"{label}: a frame costs {costs[policy].mean():.2f}")
        axes.plot(costs.index / 1e9, costs[policy], "o-", label=label)
    axes.set(title="Delay, misses and energy", xlabel="the headset's speed in GHz", ylabel="cost of a frame")
    axes.legend()
    figure.savefig("split.png", dpi=80)


if __name__ == "__main__":
    main()
