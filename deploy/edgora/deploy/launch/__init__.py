"""Running a platform on this machine, in one process or as many."""
