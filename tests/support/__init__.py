"""What several tests share. No tests are here."""
