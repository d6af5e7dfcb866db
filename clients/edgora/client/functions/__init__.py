"""Python functions and scripts as programs of the runtime `python`: what goes to a server, and what may come back.

The two directions differ on purpose. A server's sandbox gets a pickle in which functions and classes are source text
(`capture`). The caller gets JSON, from which `values` builds only types that it knows.
"""
