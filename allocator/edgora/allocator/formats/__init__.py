"""Reading and writing instances, solutions, tables and public traces, with every number checked."""
