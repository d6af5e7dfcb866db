"""Commands that show how a platform is doing."""
