#!/bin/sh
# install_torch.sh PYTHON CONSTRAINTS: installs torch into that Python, in the version that the constraints name.
# PyTorch's build for the CPU comes first, because pip's usual one for Linux brings gigabytes of CUDA. EDGORA_TORCH_INDEX
# names the index that has it. If that setting is empty, or the index is out of reach, pip's own index serves.
set -e
python=$1 constraints=$2
index=${EDGORA_TORCH_INDEX-https://download.pytorch.org/whl/cpu}
install() { "$python" -m pip install --quiet --disable-pip-version-check --no-compile --constraint "$constraints" "$@"; }

if [ -n "$index" ] && ! install --index-url "$index" --retries 1 --timeout 10 --no-deps torch; then
  echo "EDGORA_TORCH_INDEX gave no torch, so it comes from pip's own index, perhaps with CUDA" >&2
fi
install torch # or, if it is there now, only what it needs
