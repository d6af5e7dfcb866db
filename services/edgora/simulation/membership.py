"""Validators come and go while a simulated consortium works (ledger.md 13 and 19: P12).

Some machines are no validators at first. They only follow, until a change brings them in. Every validator approves each
change, and whoever is faulty at that moment may miss it. So some changes are never decided, which must do no harm.
"""

from edgora.simulation.environment import Environment
from edgora.simulation.host import Host
from edgora.simulation.load import Load
from edgora.simulation.violation import Violation
from edgora.wire.members import FEWEST, Member, NextMembers

__all__ = ["Membership"]

PATIENCE = 40
"""After healing a change is in force within so many times T."""

_LANE = 1_000
"""Each approval has a lane of its own from here on, so that one that is lost holds up no other."""


class Membership:
    def __init__(self, world: Environment, load: Load) -> None:
        self._world, self._load = world, load
        self._asked = 0

    def plan(self) -> None:
        """Put all changes of the options on the clock."""
        for at_ms in self._world.options.changes:
            self._world.at(at_ms, self.change)

    def change(self) -> None:
        """Ask the present validators for another set: one more, one fewer, one in place of another, or one's new link key."""
        world, reference = self._world, self._world.reference
        if reference.upcoming is not None:
            return
        present = list(reference.validators)
        absent = [host for host in world.doors if host.conduct is not None and host.address not in present]
        kinds = ["key"] + ["replace", "replace", "add"] * bool(absent) + ["remove"] * (len(present) > FEWEST)
        kind, place = world.rng.choice(kinds), world.rng.randrange(len(present))
        servers = {hosts[0].address: hosts[0].index for hosts in world.machines}

        def member(address: bytes, key: bytes) -> Member:
            return Member(address, servers[address], key, f"machine{servers[address]}:7000")

        members = [member(address, address) for address in present]
        match kind:
            case "key":
                members[place] = member(present[place], b"new")
            case "remove":
                del members[place]
            case _:
                new = world.rng.choice(absent).address
                members[place : place + (kind == "replace")] = [member(new, new)]
        self._approve(NextMembers(reference.epoch + 1, tuple(members)))
        world.note("change", kind, place, reference.epoch + 1)

    def _approve(self, wanted: NextMembers) -> None:
        self._asked += 1
        for host in self.hosts():
            if not host.disk.begun:
                continue  # it holds its transactions back until it knows that its key is new
            self._load.approve(host.signer, wanted, _LANE + self._asked)

    def hosts(self) -> list[Host]:
        """The machines of the present validators, by index."""
        machines = {hosts[0].address: hosts[0] for hosts in self._world.machines}
        return [machines[address] for address in self._world.reference.validators]

    def check_change(self) -> None:
        """P12: once all faults are over, validators can be changed, and every machine follows."""
        world = self._world
        deadline = world.now + PATIENCE * world.options.timeout_ms
        if not world.run_until(deadline, lambda: world.reference.upcoming is None):
            raise Violation("P12", f"the change decided for block {world.reference.upcoming} never comes")
        epoch = world.reference.epoch + 1
        self.change()

        def begun() -> bool:
            """Everywhere, also on a machine that has just become a validator."""
            return world.reference.epoch == epoch and all(host.status().epoch == epoch for host in world.live)

        if not world.run_until(deadline, begun):
            stand = {host.name: host.status().epoch for host in world.live}
            raise Violation("P12", f"epoch {epoch} has not begun everywhere: {stand}")
