"""A scenario describes a deployment: the servers and their prices, the load from devices, and the faults to inject.

It is one TOML file, and the same file serves a platform in one process, in several, or in containers. It holds no
secrets. An unknown key or a value of the wrong type is refused, and the error names its path.

tables      the tables that describe the platform
model       `Scenario`, and what follows from it
quantities  numbers with units
stations    servers from a file
parsing     builds and checks a scenario
files       reads one, and applies `--set`
effects     names the keys that a run does not use
faults      checks the schedule of faults
"""

from edgora.deploy.scenario.files import load, override
from edgora.deploy.scenario.model import Scenario
from edgora.deploy.scenario.parsing import parse
from edgora.deploy.scenario.tables import (
    MAX_STAKE_GWEI,
    NEW_CONTRACT,
    Chain,
    Chaos,
    Consortium,
    Faults,
    PlannedFault,
    Ports,
    Server,
    Virtual,
)

__all__ = [
    "MAX_STAKE_GWEI",
    "NEW_CONTRACT",
    "Chain",
    "Chaos",
    "Consortium",
    "Faults",
    "PlannedFault",
    "Ports",
    "Scenario",
    "Server",
    "Virtual",
    "load",
    "override",
    "parse",
]
