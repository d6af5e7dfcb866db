"""The platform of `make chat`, with smaller models: the manual's programs, and a phone that is spoken to."""

import json
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path
from unittest import mock

import pytest
from playwright.sync_api import expect

from browser import chromium
from browser.conftest import ENDLESS_MS
from browser.served import served
from spoken import SENTENCE, SMALL_MODELS, blocks, command, encoded, samples_of

pytestmark = [pytest.mark.browser, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def platform():
    """It runs the last line of the manual's `make`. The others would install packages beside running tests."""
    lines = subprocess.check_output([*blocks("sh")[0].split(), "--dry-run"], cwd=Path(__file__).parents[2], text=True)
    (scenario,) = re.findall(r"edgora demo --serve --scenario (\w+) *$", lines, re.MULTILINE)
    with mock.patch.dict(os.environ, SMALL_MODELS), served(scenario) as running:
        yield running


@pytest.fixture
def context(browser, tmp_path):
    (voice := tmp_path / "voice.wav").write_bytes(encoded(samples_of(SENTENCE, 1), rate=48_000))
    hearing = chromium.launch(browser.browser_type, f"--use-file-for-fake-audio-capture={voice}")
    phone = hearing.new_context(viewport={"width": 390, "height": 844}, is_mobile=True, has_touch=True)
    phone.set_default_timeout(ENDLESS_MS)
    yield phone
    hearing.close()


def test_the_first_program_streams_as_soon_as_the_platform_is_there(platform, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copy(SENTENCE, "talk.ogg")
    program, printed = blocks("python")[0].replace("http://127.0.0.1:8070", platform.gateway), []
    program = program.replace("stream=True", "stream=True, seed=1")
    exec(program, {"print": lambda text, **_: printed.append(text)})
    *pieces, heard = printed
    assert len(pieces) > 5
    assert re.search("sky|blue|light", "".join(pieces))
    assert "capital of France" in heard


def test_the_commands_and_the_program_of_the_manual(platform, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    monkeypatch.setenv("EDGORA_NODE", " ".join(platform.urls))
    shutil.copy(SENTENCE, "talk.ogg")
    asks, transcribes = (shlex.split(line)[1:] for line in blocks("sh")[1].splitlines())
    assert "Paris" in command(*asks, "--temperature=0", "--proof=proof.json")
    command("verify", "proof.json")
    (first,) = re.findall(r"^edgora (chat .*)", (Path(__file__).parents[2] / "README.md").read_text(), re.MULTILINE)
    assert "Paris" in command(*shlex.split(first), "--temperature=0", "--max-tokens=20")
    assert "weather" in json.loads(command(*transcribes))["text"]
    piped = json.loads(command("chat", "--json", "--max-tokens=2", "--temperature=0", input=asks[1]))
    assert (piped["text"], piped["finish_reason"]) == ("The capital", "length")
    exec(blocks("python")[1], names := {})
    assert capsys.readouterr().out.startswith(names["reply"].text)


def test_a_phone_gets_the_text_of_a_spoken_sentence_and_an_answer_with_its_price_and_check(platform, page, shot):
    page.goto(f"{platform.url}/#/try")
    page.get_by_role("button", name="Hold to speak").hover()
    page.mouse.down()
    expect(page.locator(".talk-hold")).to_have_text(re.compile(r"Listening: (9|\d\d) of"))  # the sentence comes twice
    page.mouse.up()
    card = page.get_by_role("article", name="A question and its answer")
    expect(card.locator(".talk-check")).to_have_text(re.compile("^(?!Not checked yet)."))
    assert "a quorum certified" in card.inner_text()
    assert "capital of france" in card.locator(".talk-question").inner_text().lower()
    assert card.locator(".talk-answer").inner_text()
    assert re.match(r"[\d.,]+\s\w+ for whisper-tiny and SmolLM2", card.locator(".talk-price").inner_text())
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    shot("talk")
    card.get_by_role("button", name="repeat it").click()
    expect(card.locator(".talk-check")).not_to_contain_text("are repeating")
    assert "got the same" in card.inner_text()
