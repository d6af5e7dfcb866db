"""What this machine's processor can do. Native libraries choose their code by it, and so give other bits on another."""

from pathlib import Path
from typing import Final

_FEATURES: Final = ("amx", "asimd", "avx", "bf16", "f16c", "fma", "fphp", "i8mm", "sme", "sse4", "sve")
"""How the names of those that matter begin."""


def vector_features() -> list[str]:
    lines = (line.partition(":") for line in Path("/proc/cpuinfo").read_text().splitlines())
    listed = next((value.split() for key, _, value in lines if key.strip() in {"flags", "Features"}), [])
    return sorted(feature for feature in listed if feature.startswith(_FEATURES))
