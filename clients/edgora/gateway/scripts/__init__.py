"""Finds out, before anybody pays, that a script cannot run.

The gateway never runs a caller's code, and its Python is not the servers'. So it refuses only an import that is
certain to fail there, and leaves the rest to the run, syntax errors too.
"""

from edgora.gateway.scripts.offers import check_script, fix_for_failure
from edgora.gateway.scripts.source import read_script

__all__ = ["check_script", "fix_for_failure", "read_script"]
