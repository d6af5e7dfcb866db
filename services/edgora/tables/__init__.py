"""Tables as spreadsheets, loggers and simulators save them.

`reader.Table` turns a file into headings and numbered rows, and its cells into numbers. Its callers keep only the
meaning of their columns.
"""
