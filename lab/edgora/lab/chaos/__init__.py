"""`edgora chaos`: injects scheduled faults into a multi-process platform under load, then checks that nothing was lost.

A new kind of fault goes into `scenario.PlannedFault`, `schedule` and `fault_injection`; a new invariant into `checks`.
Faults for a platform in one process are in `deploy.launch.faults`.

schedule         generates the faults from a seed, and writes the file that replays them
fault_injection  applies faults to processes, links, disks and clocks
programs         the users who run programs with files, and check their results
checks           checks the invariants after all faults are healed
run              runs these steps in order
"""
