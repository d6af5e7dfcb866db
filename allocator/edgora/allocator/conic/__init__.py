"""Shared code for the papers' convex solvers.

    program     a parametrised convex program that is compiled once and solved many times, with typed errors
    lift        the semidefinite relaxation of association and offloading, as one matrix or one block per user
    rank        a penalty method that drives the relaxation towards rank one
    rounding    rounding fractional associations to one server per user

`rounding` needs only NumPy and SciPy. The other modules load cvxpy, so import them only where they are used.
Code belongs here if it knows no paper's model: this package imports no paper. A paper builds its own programs from it.
"""

__all__: list[str] = []
