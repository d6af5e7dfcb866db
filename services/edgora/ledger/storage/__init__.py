"""The formats in which a replica's log and snapshots are stored. Adapters do the writing."""
