"""Try it, in Chromium against the containers: photos come back and are paid for, though a node lies and one dies."""

import subprocess
import sys
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page, expect, sync_playwright

from browser import chromium
from e2e.stack import CONTAINER_TIMEOUT, Stack
from e2e.test_faults_in_containers import act
from edgora.kernels.images import photo

pytestmark = [
    pytest.mark.needs("minutes for containers that are killed and come back"),
    pytest.mark.docker,
    CONTAINER_TIMEOUT,
    pytest.mark.skipif(chromium.found() is None, reason="no Chromium is found"),
]
_PATIENCE_MS = 600_000


def _compute(page: Page, file: Path) -> Locator:
    """Send a picture. Gives its card."""
    page.locator("#try-file").set_input_files(file)
    page.get_by_role("button", name="Compute it").click()
    return page.get_by_role("article", name=file.name)


def test_photos_are_computed_though_a_node_lies_and_one_dies(stack: Stack, tmp_path: Path) -> None:
    expect.set_options(timeout=_PATIENCE_MS)
    first, second, proof = tmp_path / "first.png", tmp_path / "second.png", tmp_path / "proof.json"
    for file in (first, second):
        file.write_bytes(photo())
    node = stack.container("node2")
    with sync_playwright() as playwright:
        browser = chromium.launch(playwright.chromium)
        try:
            page = browser.new_context(viewport={"width": 390, "height": 844}, has_touch=True).new_page()
            page.set_default_timeout(_PATIENCE_MS)
            page.goto(stack.board_url)  # a small screen opens on Try it
            assert act(stack, 1, "lie", lie="false_allocation").status_code == 200
            expect(_compute(page, first)).to_have_attribute("data-state", "settled")
            assert act(stack, 1, "heal").status_code == 200
            card = _compute(page, second)
            expect(card).to_be_visible()
            node.kill()
            page.reload()
            expect(card).to_have_attribute("data-state", "settled")
            with page.expect_download() as download:
                card.get_by_role("button", name="Save the proof").click()
            download.value.save_as(proof)
        finally:
            browser.close()
            node.start()
    command = [Path(sys.executable).parent / "edgora", "verify", proof, "--genesis-id", stack.genesis_id]
    assert subprocess.run(command, check=False).returncode == 0
