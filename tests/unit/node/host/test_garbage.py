"""What a node's process does with unused circles of objects. Each case has a process of its own, with nothing else in it."""

import subprocess
import sys

import pytest

_LOOK = """
import gc, sys, weakref
from edgora.node.host.gc_tuning import short_gc_pauses

class Circle:
    def __init__(self): self.own = self

with short_gc_pauses(float(sys.argv[1])):
    kept, lost = Circle(), Circle()
    of_kept, of_lost = weakref.ref(kept), weakref.ref(lost)
    del lost
    gc.collect()
    assert of_lost() is None, "a circle that was unused at the first search"
    del kept
    gc.collect()
    print(of_kept() is None)
gc.collect()
assert of_kept() is None, "afterwards all is as usual"
"""


@pytest.mark.parametrize(("all_s", "found"), [("3600", "False"), ("0", "True")])
def test_what_outlives_a_search_is_looked_at_again_once_in_a_while(all_s: str, found: str) -> None:
    ended = subprocess.run([sys.executable, "-c", _LOOK, all_s], capture_output=True, text=True, check=True)
    assert ended.stdout.strip() == found
