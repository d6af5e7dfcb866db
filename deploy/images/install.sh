#!/bin/sh
# install.sh NAME: the packages of /lists/NAME.txt, compiled, since nobody can write to an image's root.
# uv does it in a tenth of pip's time. It doesn't stay: nothing in an image installs anything.
set -e
pip install --quiet --no-cache-dir --constraint /lists/constraints.txt uv
uv pip install --system --quiet --no-cache --constraint /lists/constraints.txt --requirements "/lists/$1.txt"
pip uninstall --quiet --yes uv
# The packages' own tests are half of their source. A file that does not compile is one that nobody imports.
python -m compileall -qq -j 0 -x '/tests?/' "$(python -c 'import sysconfig; print(sysconfig.get_path("purelib"))')" || true
