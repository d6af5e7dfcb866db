"""The library behind signatures lets Python end well, whatever the user's filters of warnings are."""

import subprocess
import sys

AS_PYTEST_DOES = """
import warnings
import edgora.crypto.sign
with warnings.catch_warnings(action="error"):
    warnings.filterwarnings("ignore", "old")
    warnings.warn("old")
"""


def test_warnings_as_errors_end_without_a_crash() -> None:
    ended = subprocess.run([sys.executable, "-c", AS_PYTEST_DOES], capture_output=True, check=False)
    assert (ended.returncode, ended.stderr) == (0, b"")
