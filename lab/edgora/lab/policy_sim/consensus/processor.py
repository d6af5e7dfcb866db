"""A validator's core. As on a node, it takes all waiting inputs in one turn, and sends its messages when the turn ends."""

from edgora.lab.policy_sim.consensus.blocks import Action
from edgora.lab.policy_sim.timeline import Timeline


class Processor:
    """`advance` is called in each turn, after its inputs. It and the inputs call `spend` for their work."""

    def __init__(self, timeline: Timeline, advance: Action | None = None) -> None:
        self._timeline, self._advance = timeline, advance
        self._inputs: list[Action] = []
        self._outputs: list[Action] = []
        self._spent_ms = 0.0
        self._is_busy = False

    def offer(self, handle: Action) -> None:
        self._inputs.append(handle)
        if not self._is_busy:
            self._is_busy = True
            self._timeline.after(0, self._run_turn)  # so that inputs of the same instant share the turn

    def spend(self, work_ms: float, then: Action | None = None) -> None:
        """Make the present turn longer, and call `then` at its end."""
        self._spent_ms += work_ms
        if then is not None:
            self._outputs.append(then)

    def _run_turn(self) -> None:
        inputs, self._inputs, self._spent_ms = self._inputs, [], 0.0
        for handle in inputs:
            handle()
        if self._advance is not None:
            self._advance()
        self._timeline.after(self._spent_ms, self._end_turn)

    def _end_turn(self) -> None:
        outputs, self._outputs = self._outputs, []
        for output in outputs:
            output()
        self._is_busy = bool(self._inputs)
        if self._is_busy:
            self._run_turn()
