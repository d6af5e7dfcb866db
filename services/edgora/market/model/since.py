"""The version of the rules that brought each change to the market (market.md 12). Kinds have `blocks.first_version`.

Blocks of earlier versions keep their results, so each change stays conditional: `execution.version >= since.NAME`.
"""

# ---- version 2

PROOFS_OF_RUNS = 2
"""Executor and auditors prove that they ran the task."""
PATIENT_AUDITS = 2
"""A missing key counts only after a second draw, which lasts a minute and may select the same auditors."""
LIVE_DRAWS = 2
"""A draw selects among live servers only."""
DETERRENT_FINES = 2
"""Fines follow what a lie can gain, and small stakes raise the audit rate. A missing key and an idle auditor cost too."""
DISPUTE_WINDOW = 2
"""A result that is not drawn stays DONE until its UE has had time to dispute it."""
WITHHELD_INPUTS = 2
"""A source that does not forward an input gets neither the task nor its fee."""
EVIDENCE = 2
"""Evidence against a validator is executed, and not only ordered."""
INSTANT_ROUNDS = 2
"""A round closes at once if greedy's plan cannot be beaten."""
SHORT_RETENTION = 2
"""Ended tasks leave the state a minute after their deadline."""
ANY_SERVER_IDS = 2
"""The number of live servers is limited, and no longer their ids."""
WORK_ROUNDS = 2

# ---- version 3

LONG_FORMS = 3
"""Long offers and adverts with terms."""
TIMED_RUNS = 3
"""An assigned task has a `Run`. Slow runs, cancelling and verifying depend on that record."""
ENGINE_CHANGES = 3
"""Nobody is blamed for work that another engine made impossible."""
EXACT_POOL = 3
"""The reward shares a section with the deployer's tasks, and can leave the pool with a shortfall."""
MEASURED_GAS = 3
"""Fees and the size of batches follow what validators measure, and a batch that is too large is withdrawn."""
POLICY_BYTES = 3
"""The name of a refused policy is cut by bytes, and not by characters."""
