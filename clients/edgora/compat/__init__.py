"""Keeps the programs of earlier releases working. This is the only place that knows old names.

`edgora/__init__.py` installs an import hook, and nothing else imports this package. A node's processes run without it.
The hook gives each module its old names once the module has loaded, so a class is the same object under all its names.

modules    a module that moved
names      a function, class, constant or member that was renamed or moved
keywords   an argument that was renamed, and positional arguments in another order
fields     the fields of a struct in another order
pickles    a class that has more fields than its pickles
shims      whatever needs code: one file for each package
restored   whole modules that today's code does not need
withdrawn  the inner parts of the first release that are gone, each with its replacement
hook       the import hook; it applies all of these, with the tools in `patches` and `arguments`
"""

from edgora.compat.hook import install

__all__ = ["install"]
