# For Pyright, which looks into this part of the package only if it has such a file. See clients/edgora/__init__.py.
