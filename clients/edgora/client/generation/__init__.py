"""Chat and speech: calls of the consortium's generating models, through channels that the client keeps open.

Only `recordings` needs libraries, those of the extra `audio`.
"""
