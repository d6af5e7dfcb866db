"""Refuses a call that a channel would answer from old values."""

from edgora.client.functions.changes import ChangeWatch
from edgora.client.maps.calls import FunctionWork
from edgora.client.maps.modules import ModuleWork
from edgora.client.maps.work import Computation
from edgora.client.programs.findings import Difference


class SentValues:
    """What one channel was opened with. Threads may share it."""

    def __init__(self, work: Computation) -> None:
        self._name, self._watch = work.name, ChangeWatch()
        if isinstance(work, FunctionWork) and not work.function.accepts_differences:
            function = work.function
            self._watch.add_variables(function.captured)
            self._watch.add_settings(function.captured)
            self._watch.add_paths(path for _, path in function.files)
        elif isinstance(work, ModuleWork) and not work.program.accept_differences:
            self._watch.add_files(work.program.files)

    def require_unchanged(self) -> None:
        """Raises Refused."""
        if label := self._watch.change():
            detail = f"would answer from an old value: {label} has changed since the channel was opened"
            raise Difference(detail, "pass what changes as an argument, or open a new channel").refusal(self._name)
