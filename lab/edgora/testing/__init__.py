"""Platforms for integration tests (testing.md). They need the extra `lab`. `pytest_edgora` offers them as fixtures.

hosted        a platform's thread and its clients
platform      what a test can do with both platforms
keys          the check of a scenario's keys
processes     the platform of real processes
virtual       the platform in virtual time
loop          when virtual time passes
surroundings  the clock, random bytes and network that clients meet in virtual time
"""

from edgora.foundation.extras import install_command

try:
    from edgora.testing.platform import Platform
    from edgora.testing.processes import ProcessPlatform
    from edgora.testing.virtual import VirtualPlatform
except ModuleNotFoundError as error:
    if not error.name or error.name.startswith("edgora"):  # a bug: no extra would install the module
        raise
    raise ModuleNotFoundError(
        f"a platform for tests needs more than the client, and {error.name} is missing: run {install_command('lab')}",
        name=error.name,
    ) from None

__all__ = ["Platform", "ProcessPlatform", "VirtualPlatform"]
