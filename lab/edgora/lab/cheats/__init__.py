"""Searches for ways of cheating that pay, or that cost an honest party money (docs/protocol/threats.md).

A user runs a program on a simulated platform, in some scenes twice and beside other users. Its faulty servers are the node's own code, with deviations at the
places where they send something.

search      which cases are tried, and what they found: the entry point
cases       a case's outcome in each branch of the draws
properties  what must hold
margins     the gains that remain, each with its cause
trial       one run of a case
outcomes    what happened in it, and who gained what
forks       runs each trial in a copy of the process
pauses      skips the polling of servers that only wait
draws       decides whether a result is audited, and by whom
seams       where the steps are taken: in a node, in the user's client, after a block
steps       the table of steps, and of the ways to deviate at each
early_seams the distances and the slow ledger with which a source works ahead of its assignment
early_steps the steps that only then come about
neighbours  what other users do meanwhile
script      the deviations of one trial, and which of them came to pass
scenes      who is faulty, who has which role, and what the user asks for
program     the user's program, and what stands in for the sandbox
"""
