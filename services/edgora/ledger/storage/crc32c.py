"""The checksum of log records (ledger.md 12)."""

import google_crc32c


def crc32c(data: bytes) -> int:
    """CRC-32C (Castagnoli)."""
    checksum: int = google_crc32c.value(data)
    return checksum
