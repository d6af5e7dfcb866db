"""What runs in an environment's warm process and in its children. It uses the standard library alone.

That process has no package `edgora`, so these files import each other and `children` relatively.
"""
