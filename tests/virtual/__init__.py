"""`SimulatedPlatform` for blocking tests: the real sandbox, `Client`, command line and gateway in virtual time.

    with Virtual() as platform, platform.client() as edge:
        edge.compute(spin())
        platform.run(platform.simulated.reboot(1, 30))

platform  `edgora.testing.VirtualPlatform`, with access to its parts
distant   a platform with real consensus, whose servers and users are far apart
users     how a test acts as a user

The tests in this folder use it.
"""

from virtual.platform import Virtual

__all__ = ["Virtual"]
