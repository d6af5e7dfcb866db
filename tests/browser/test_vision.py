"""`edgora demo --serve --scenario vision` with its real models, seen from a phone."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, BrowserContext, Page, expect
from tokenizers import Tokenizer

from browser.conftest import ENDLESS_MS
from browser.served import EDGORA, Served, served
from browser.test_board_tryit import saved, send
from edgora.client.models.sources import ready_folder
from support.platforms.board_platform import wait_for_classes
from unit.client.test_js_models import check_tokens

pytestmark = [
    pytest.mark.needs("minutes for four servers to install three real models"),
    pytest.mark.browser,
    pytest.mark.timeout(900),
]

PHOTOS = Path(__file__).parents[1] / "data/photos"


@pytest.fixture(scope="module")
def platform() -> Iterator[Served]:
    with served("vision") as running:
        wait_for_classes(running.urls, 3)
        yield running


@pytest.fixture
def context(browser: Browser) -> Iterator[BrowserContext]:
    with browser.new_context(viewport={"width": 390, "height": 844}, is_mobile=True, has_touch=True) as phone:
        phone.set_default_timeout(ENDLESS_MS)
        yield phone


def test_a_phone_gets_the_right_label_and_its_proof_holds(platform: Served, page: Page, tmp_path: Path) -> None:
    page.goto(platform.url)
    card = send(page, PHOTOS / "espresso.jpg")
    expect(card.get_by_role("list", name="What it is").get_by_role("listitem").first).to_contain_text("espresso")
    expect(card).to_contain_text("natively")
    proof = tmp_path / "proof.json"
    proof.write_bytes(saved(page, card, "Save the proof"))
    assert subprocess.run([EDGORA, "verify", proof], check=False).returncode == 0

    page.get_by_label("What to do").select_option("detect")
    card = send(page, PHOTOS / "cat.jpg")
    expect(card.locator(".box").first).to_have_text("cat")

    page.get_by_label("What to do").select_option("embed")
    page.get_by_label("Texts").fill("A cat sleeps on the sofa.\nShares fell on Monday.\nA kitten naps on a couch.")
    page.get_by_role("button", name="Compute it").click()
    card = page.get_by_role("article", name="texts")
    expect(card.get_by_role("list", name="How alike").get_by_role("listitem").first).to_contain_text("kitten")
    assert [len(vector) for vector in json.loads(saved(page, card, "Save"))] == [384] * 3
    check_tokens(Tokenizer.from_file(str(ready_folder("embed") / "tokenizer.json")), 256)
