"""What a user types."""

import subprocess
import sys

from typer.testing import CliRunner

from edgora.cli import app


def edgora(line, status=0, **options):
    done = CliRunner().invoke(app, line.split(), catch_exceptions=False, **options)
    assert done.exit_code == status, done.output
    return done.stderr if status else done.stdout


def python(source, *arguments):
    """Start a program. It can wait for its standard input."""
    command = [sys.executable, "-u", *([] if source.endswith(".py") else ["-c"]), source, *arguments]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def output_of(process):
    printed, errors = process.communicate()
    assert process.returncode == 0, errors
    assert "Traceback" not in errors
    return printed
