"""The engine of all work: `map`, the executor, pictures of any size, and `run`, which is a map of one item (`single`).

An item becomes a unit, or one unit for each tile of a picture. Consecutive units form a pack, and each attempt at a
pack is a task. `schedule` and `sizing` decide and do no I/O. `driver` turns their decisions into the flows of
`attempts`, and `blocking` and `asynchronous` perform those. What differs between kinds of work is behind `work.Computation`.
"""
