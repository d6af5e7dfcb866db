"""Changes the validator set while a simulated consortium runs (ledger.md 13; property P12 of section 19).

Spare machines are not validators at first. They only follow the chain until a change adds them. The current validators
approve each change, but a fault can lose their approvals. Some changes therefore never reach a quorum, which must be
harmless.

`world.reference` executes the committed blocks independently, so it knows the true validator set. Each entry of
`world.machines` lists the hosts with one key: a single host, or two if a Byzantine validator runs twice.
"""

from edgora.lab.protocol_sim.machines.environment import Environment
from edgora.lab.protocol_sim.machines.host import Host
from edgora.lab.protocol_sim.violation import Violation
from edgora.lab.protocol_sim.workload.load import Load
from edgora.wire.ledger.members import MIN_MEMBERS, Member, NextMembers

CHANGE_TIMEOUTS = 40
"""Once all faults have healed, a change must take effect within this many view timeouts."""

_BASE_LANE = 1_000
"""The base lane for approvals. Each change uses a new lane, so that a lost approval does not block later ones."""


class Membership:
    def __init__(self, world: Environment, load: Load) -> None:
        self._world, self._load = world, load
        self._change_count = 0

    def schedule_changes(self) -> None:
        """Arrange for each validator change of the schedule to be proposed at its time."""
        for at_ms in self._world.options.changes:
            self._world.at(at_ms, self.propose_change)

    def propose_change(self) -> None:
        """Propose a random change: add, remove or replace a validator, or rotate a validator's link key."""
        world, reference = self._world, self._world.reference
        if reference.upcoming_epoch is not None:
            return  # an approved change has yet to take effect
        validators = list(reference.validators)
        candidates = [host for host in world.hosts if host.is_correct and host.address not in validators]
        kinds = ["key"]
        if candidates:
            kinds += ["replace", "replace", "add"]  # a replacement is twice as likely
        if len(validators) > MIN_MEMBERS:
            kinds.append("remove")
        kind = world.rng.choice(kinds)
        index = world.rng.randrange(len(validators))
        server_numbers = {hosts[0].address: hosts[0].index for hosts in world.machines}

        def member(address: bytes, link_key: bytes) -> Member:
            return Member(address, server_numbers[address], link_key, f"machine{server_numbers[address]}:7000")

        # The simulation has no real link keys, so any bytes will do.
        members = [member(address, link_key=address) for address in validators]
        match kind:
            case "key":
                members[index] = member(validators[index], link_key=b"new")
            case "remove":
                del members[index]
            case _:
                newcomer = world.rng.choice(candidates).address
                if kind == "replace":
                    del members[index]
                members.insert(index, member(newcomer, link_key=newcomer))
        self._approve(NextMembers(reference.epoch + 1, tuple(members)))
        world.note("change", kind, index, reference.epoch + 1)

    def _approve(self, next_set: NextMembers) -> None:
        self._change_count += 1
        for host in self.validator_hosts():
            if not host.disk.has_complete_log:
                continue  # such a node sends no transactions until it knows that its key has not been used before
            self._load.send_approval(host.signer, next_set, _BASE_LANE + self._change_count)

    def validator_hosts(self) -> list[Host]:
        """Return the machines of the current validators, in the order of the validator set."""
        machines = {hosts[0].address: hosts[0] for hosts in self._world.machines}
        return [machines[address] for address in self._world.reference.validators]

    def check_change(self) -> None:
        """Check P12: after healing, a validator change succeeds and every live machine enters the new epoch."""
        world = self._world
        deadline = world.now + CHANGE_TIMEOUTS * world.options.timeout_ms
        if not world.run_until(deadline, lambda: world.reference.upcoming_epoch is None):
            raise Violation("P12", f"the change decided for block {world.reference.upcoming_epoch} never comes")
        epoch = world.reference.epoch + 1
        self.propose_change()

        def has_begun() -> bool:
            """Whether all live machines are in the new epoch, including any that has just become a validator."""
            return world.reference.epoch == epoch and all(host.status().epoch == epoch for host in world.live)

        if not world.run_until(deadline, has_begun):
            epochs = {host.name: host.status().epoch for host in world.live}
            raise Violation("P12", f"epoch {epoch} has not begun everywhere: {epochs}")
