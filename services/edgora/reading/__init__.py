"""Reads what people save and type: files, their text, tables, times, and numbers with units.

`tables.Table` turns a file into headings and numbered rows, and its cells into numbers. Its callers keep only the
meaning of their columns.
"""
