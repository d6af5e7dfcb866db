"""What runs in the sandbox around a user's function. These files travel as text with each task.

They use the standard library alone. A task compiles `calls`, and each of the others only if it needs it. They reach
each other through `calls.part`, because the sandbox has no package `edgora`.
"""
