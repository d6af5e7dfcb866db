"""Starting and running a platform: scenarios, run folders, in-process and multi-process runs, benchmarks, reports."""
