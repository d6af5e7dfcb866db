"""The settings with which the built-in city of `edgora demo` runs each paper's own algorithm."""

from collections.abc import Sequence

from msgspec.structs import replace

from edgora.allocator import papers
from edgora.deploy.scenario import Scenario
from edgora.wire.errors import EdgoraError

_PLANNERS = {"tcr": "tcr:dashf", "dpe": "dpe:daur"}
_MAX_PLANNED_UES = 16
"""The papers' planners take seconds for more devices."""
_PLANNING = (
    "fleet.planning.tasks=8",
    "fleet.planning.offload=[0.5, 0.8]",
    # The city's servers sell their processor, so a device must be nearly as fast for a split to make sense.
    "fleet.planning.clock=100000000",
    # To save energy, a plan would slow the servers down, and everybody would wait for the long task.
    "fleet.planning.w_t=0.999",
    "fleet.planning.w_e=0.001",
)
SERVED_SETTINGS = (
    "fleet.burst=8",
    "fleet.long_tasks=0",
    "fleet.mining.slot_ms=10000",
    "fleet.desired_ms=600",  # some tasks take longer, so reputations differ
    "market.proposal_ms=1000",  # a round closes with the policy's answer, which a burst may delay
)
"""For a city that runs for hours: tasks come together, so that they compete, and the machine rests in between."""
_SERVED_PLANNING = ("fleet.planning.every_s=120", "fleet.planning.ues=3", "fleet.planning.binds=true")
"""Three phones follow the plans to the letter, and the others' tasks compete in rounds."""
_FEW_SLOTS = 2


def paper_settings(plain: Scenario, settings: Sequence[str], *, is_served: bool = False) -> list[str]:
    """Return the settings that add the papers to `plain`, the city with the user's `settings`.

    A paper stays out if it is not installed, or if the user has said how its part is decided. A study gets none.
    """
    if plain.is_study:
        return []
    added = ["fleet.mining.policy=DRLO"] if _is_usable("privacy") else []
    if _is_usable("mta") and not _names(settings, "servers", "market.prefer", "market.floor_bps"):
        added.append("policy=qlearning-explore")
    planners = [policy for paper, policy in _PLANNERS.items() if _is_usable(paper)]
    if planners and plain.fleet.ues <= _MAX_PLANNED_UES and not _names(settings, "fleet.allocation"):
        added += [f"fleet.allocation={', '.join(planners)}", *_PLANNING, *(_SERVED_PLANNING * is_served)]
    if policy := grants_policy(plain, settings):
        added += [f"work.prefer={policy}", "work.pace_ms=300", "market.batch_ms=1500"]  # a batch now waits for a race
    return added


def grants_policy(plain: Scenario, settings: Sequence[str]) -> str:
    """Return the policy of baas that one server must have, so that it proposes grants; "" if baas stays out."""
    if plain.is_study or not _is_usable("baas") or _names(settings, "servers", "work", "market.prefer"):
        return ""
    return "baas:ddqn"


def with_few_slots(city: Scenario) -> Scenario:
    """Give all servers but the dearest few slots. A burst then competes for them, and no user waits for room."""
    servers = [city.server(index) for index in range(city.sellers)]
    dearest = max(server.fine_ask for server in servers)
    few = (s if s.slots or s.fine_ask == dearest else replace(s, slots=_FEW_SLOTS) for s in servers)
    return replace(city, servers=tuple(few))


def _names(settings: Sequence[str], *keys: str) -> bool:
    """Return whether a setting changes one of the keys, a part of one, or a table that holds one."""
    paths = [setting.partition("=")[0] + "." for setting in settings]
    return any(path.startswith(key + ".") or (key + ".").startswith(path) for path in paths for key in keys)


def _is_usable(paper: str) -> bool:
    try:
        papers.load_part(paper, "problem", "paper")
    except EdgoraError:
        return False
    return True
