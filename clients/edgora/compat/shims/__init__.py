"""Old names and calls that need code, in a file for each package. `patches` has the decorators, and lists the files.

A file is imported with the first module of its package. It imports today's modules inside its functions only, because
they may still be loading.
"""
