"""Where a benchmark says that processor time went."""

from edgora.lab.benchmarks.profile import CpuProfile


def test_time_goes_to_the_innermost_function_that_is_known_and_waits_for_the_disk_are_none():
    causes = CpuProfile()
    stacks = (
        "MainThread (7): main;run (/x/edgora/node/consensus/driver.py:9);sync (/x/edgora/foundation/fsync.py:3) 90\n"
        "MainThread (7): main;run (/x/edgora/node/consensus/driver.py:9);step (/x/edgora/ledger/replica.py:5);sorted (lib.py:1) 6\n"
        "MainThread (7): main;run (/x/edgora/node/consensus/driver.py:9);recover (/x/edgora/crypto/sign.py:5) 4\n"
        "Thread-1 (8) 1\n"
    )
    causes.add_samples("consensus", stacks, {7: 50.0})
    assert causes.split_by_cause({"consensus": 20.0}) == {
        "consensus": {"consensus": 12.0},
        "signatures": {"consensus": 8.0},
    }
