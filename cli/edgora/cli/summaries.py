"""The commands that `edgora --help` describes: those that a newcomer needs. It lists all others by name.

Each summary repeats the first paragraph of the command's docstring, for it would take a second to import them.
"""

SUMMARIES = {
    "demo": "Run a complete platform in this process.",
    "up": "Run a platform on this machine until Ctrl-C.",
    "compose": "Write the compose file for a scenario with any number of validators.",
    "submit": "Run a bundled kernel or your own program on the edge servers.",
    "gateway": "Serve plain REST for curl and other clients, until Ctrl-C.",
    "gas": "Measure the contract's gas on a temporary chain.",
    "fleet": "Send tasks from simulated devices to a running platform.",
    "solve": "Solve an instance. Ctrl-C writes the best solution so far.",
    "reproduce": "Reproduce a table or figure of a paper.",
    "board": "Serve a web page that shows a running platform, until Ctrl-C.",
    "status": "Show whether the ledger runs, how many more failures it can take, what each node waits for, and what is broken.",
    "verify": "Verify the proof of a result, offline.",
}
