"""Debian's Chromium, found and started; it asks nobody but the pages that it is given. No pytest in here."""

import shutil

from playwright.sync_api import Browser, BrowserType

__all__ = ["found", "launch"]

_ARGUMENTS = (
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--use-fake-device-for-media-stream=fps=5",  # a camera that sees a green picture
    "--use-fake-ui-for-media-stream",
)


def found() -> str | None:
    """Chromium without a window first: it spares the processor the drawing of tabs and menus that nobody sees."""
    return next(filter(None, map(shutil.which, ("chromium-headless-shell", "chromium", "chromium-browser"))), None)


def launch(chromium: BrowserType, *arguments: str) -> Browser:
    """A browser with a profile of its own; close it."""
    return chromium.launch(executable_path=found(), args=[*_ARGUMENTS, *arguments], chromium_sandbox=False)
