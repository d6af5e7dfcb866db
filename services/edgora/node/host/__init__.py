"""A node on its machine: settings, key files, signals, and the backup of its home folder."""
