#!/bin/sh
# find_python.sh [PYTHON]: prints the path of a Python that Edgora runs on, or else one sentence that says how to get one.
# The order is PYTHON, python3, any other on the PATH, and one that uv has or can fetch. pyproject.toml names the same versions.

# Wheels are missing for other interpreters and for builds without the GIL. Debian has ensurepip in a package of its own.
probe='
import sys, sysconfig
if (3, 14, 1) <= sys.version_info < (3, 15) and sys.implementation.name == "cpython" and not sysconfig.get_config_var("Py_GIL_DISABLED"):
    from importlib.util import find_spec
    print(sys.executable if find_spec("ensurepip") else "python3.%d-venv" % sys.version_info[1])
'
lacking=
try() {
  found=$("$1" -c "$probe" 2>/dev/null </dev/null)
  case $found in
    /*) echo "$found" && exit 0 ;;
    python3*) lacking=${lacking:-$found} ;;
  esac
}

try "${1:-python3}"
IFS=:
for name in python3 python3.14 python; do
  for folder in $PATH; do try "$folder/$name"; done
done
if command -v uv >/dev/null; then
  try "$(uv python find --no-project --managed-python '>=3.14.1,<3.15' 2>/dev/null)"
  uv python install --quiet --no-bin 3.14 >/dev/null 2>&1 && try "$(uv python find --no-project --managed-python 3.14 2>/dev/null)"
fi
if [ -n "$lacking" ]; then
  echo "This Python cannot make a virtual environment: apt install $lacking"
else
  echo "Edgora needs Python 3.14 (not 3.14.0), and none is here: install one, or a uv that can fetch one, or name it by make PY=PATH"
fi
