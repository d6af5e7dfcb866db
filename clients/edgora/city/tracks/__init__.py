"""Files of positions: tables, GPX, and what traffic and network simulators write."""

from edgora.city.tracks.reading import MAX_BYTES, Tracks, read_tracks

__all__ = ["MAX_BYTES", "Tracks", "read_tracks"]
