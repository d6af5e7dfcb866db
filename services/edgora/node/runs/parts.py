"""Builds the duties that compute tasks and audit those of others."""

from edgora.compute.runtimes.installed.in_use import BuildsInUse
from edgora.compute.runtimes.own_models.runtime import ClassesInUse
from edgora.node.data.bulk import Bulk
from edgora.node.duties.audit_chain import AuditChains
from edgora.node.duties.duty import Duty
from edgora.node.host.settings import NodeSettings, listed_paths
from edgora.node.host.supply import PACED_SPEED
from edgora.node.runs.audits import Audits, Draws
from edgora.node.runs.builds import Builds
from edgora.node.runs.classes import Classes
from edgora.node.runs.environments import Environments
from edgora.node.runs.fitness import Fitness
from edgora.node.runs.pacing import Pacing
from edgora.node.runs.runs import Runs
from edgora.node.runs.task_run import TaskRunner
from edgora.node.view.member import Member
from edgora.ports.bus import Bus

__all__ = ["RunParts"]


class RunParts:
    def __init__(
        self,
        member: Member,
        settings: NodeSettings,
        bulk: Bulk,
        runner: TaskRunner,
        audit_chains: AuditChains,
        bus: Bus,
        fitness: Fitness,
        builds: BuildsInUse | None = None,
        classes: ClassesInUse | None = None,
    ) -> None:
        advert = settings.advert
        self.pacing = Pacing(member, bus, advert.speed or PACED_SPEED, enforces=advert.enforce, scale=advert.fuel_scale)
        self.runs = Runs(member, bulk, runner, self.pacing, fitness.doubt)
        self.duties: list[Duty] = [
            self.runs,
            Draws(member, audit_chains),
            Audits(member, bulk, runner),
            self.pacing,
            fitness,
        ]
        if builds is not None and settings.runtime_names:
            self.duties.append(Builds(member, settings, bulk, builds))
        if classes is not None:
            self.duties.append(Classes(member, settings, classes))
            if listed_paths(f"{settings.environments},{settings.approved_environments}"):
                self.duties.append(Environments(member, settings, classes))
