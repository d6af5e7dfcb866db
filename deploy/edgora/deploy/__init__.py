"""Whatever puts a platform up: scenarios, run folders, the embedded platform, processes, the demo, benchmarks, reports."""
