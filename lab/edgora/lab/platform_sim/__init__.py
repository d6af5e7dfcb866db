"""A platform in virtual time: the real nodes' API processes with their duties, the real market and the real SDK.

    async def main() -> bytes:
        async with SimulatedPlatform(seed=1, strangers=2) as platform:
            return (await platform.user().compute(order)).output

    run_in_virtual_time(main())

`lab.policy_sim` models servers and phones to measure policies. Here they are the product's own code, to find faults.

platform        joins the parts; kills and restarts nodes
client          the SDK on the platform's clock and seed
instant_ledger  stands in for consensus
chain           stands in for the contract
disks           the nodes' folders, which a forked process can copy
network         HTTP in memory
echo_runner     stands in for the sandbox, unless the platform is given `sandbox_runner`
idle_time       the event loop that skips waits, and its clock
seeds           keys, random bytes and delays that follow from a seed
"""

from edgora.lab.platform_sim.idle_time import IdleTimeLoop, run_in_virtual_time
from edgora.lab.platform_sim.platform import Hooks, SimulatedPlatform, sandbox_runner

__all__ = ["Hooks", "IdleTimeLoop", "SimulatedPlatform", "run_in_virtual_time", "sandbox_runner"]
