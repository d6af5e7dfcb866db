"""`SimulatedPlatform` for blocking tests: the real sandbox, `Client`, command line and gateway in virtual time.

    with Virtual() as platform, platform.client() as edge:
        edge.compute(spin())
        platform.run(platform.simulated.reboot(1, 30))

platform      what a test calls
loop          when time passes
surroundings  the clock, random bytes and network that clients in this process meet
users         how a test acts as a user

The tests in this folder use it.
"""

from virtual.platform import Virtual

__all__ = ["Virtual"]
