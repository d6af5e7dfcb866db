"""Keeps a command from dropping what is piped into it, where no record of the run tells whether the program reads it.

The input is neither sent unasked nor awaited: it may belong to a shell's loop, or be a pipe that CI never closes.
"""

import os

from edgora.cli.output import progress
from edgora.client import Program
from edgora.foundation.systems import waiting_bytes
from edgora.wire.errors import Refused
from edgora.wire.tasks.module import Form


def refuse_unsent_input(program: Program, how_to_send: str, *, has_run: bool = False) -> None:
    """Raise Refused if a program that is given no input may miss the command's. Call it before the run and after it."""
    calls = {name.rpartition(".")[2] for name in program.info.imports}
    can_read = not calls.isdisjoint(("fd_read", "fd_pread"))
    if not (can_read or program.is_script or program.info.form is Form.BARE):
        return
    waiting = waiting_bytes(0)
    reads_nothing_else = can_read and "path_open" not in calls
    fix = f"to send it, {how_to_send}; to give the program none, add < {os.devnull}"
    if waiting or (waiting is None and reads_nothing_else):
        raise Refused(f"standard input is not sent, and {program.name} may read it", field="FILE", fix=fix)
    if waiting is None and has_run:
        progress.print(f"standard input is an open pipe, and was not sent; {fix}", highlight=False, soft_wrap=True)
