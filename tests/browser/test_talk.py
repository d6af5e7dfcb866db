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
from integration.test_js_tasks import install_package, node
from support.samples.spoken import BICYCLE, SENTENCE, SMALL_MODELS, blocks, command, encoded, samples_of

pytestmark = [pytest.mark.browser, pytest.mark.timeout(900)]
IN_JAVASCRIPT = """
import { connect } from "edgora/node";
const ue = await connect(url);
const chat = await ue.channel("chat");
const messages = [{ role: "user", content: "Count to ten." }, { role: "assistant", content: "One, two, three, four," }];
console.log((await chat.call({ messages, maxTokens: 20, seed: null, schema: { const: { a: "é" } } })).text);
console.log((await chat.call({ messages, maxTokens: 1, temperature: 0, schema: null })).text);
await chat.close();
"""


@pytest.fixture(scope="module")
def platform():
    """It runs the last line of the manual's `make`. The others would install packages beside running tests."""
    lines = subprocess.check_output([*blocks("sh")[0].split(), "--dry-run"], cwd=Path(__file__).parents[2], text=True)
    (scenario,) = re.findall(r"edgora demo --serve --scenario (\w+) *$", lines, re.MULTILINE)
    with mock.patch.dict(os.environ, SMALL_MODELS), served(scenario, is_quiet=True) as running:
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
    shutil.copy(BICYCLE, "talk.ogg")
    program, printed = blocks("python")[0].replace("http://127.0.0.1:8070", platform.gateway), []
    exec(program, {"print": lambda text, **_: printed.append(text)})
    heard, *pieces = printed
    assert len(pieces) > 5
    assert f"{heard}\n{''.join(pieces)}".startswith(blocks("text")[0].strip())


def test_the_commands_and_the_program_of_the_manual(platform, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    monkeypatch.setenv("EDGORA_NODE", " ".join(platform.urls))
    shutil.copy(SENTENCE, "talk.ogg")
    asks, transcribes = (shlex.split(line)[1:] for line in blocks("sh")[1].splitlines())
    assert "Paris" in command(*asks, "--temperature=0", "--proof=proof.json")
    command("verify", "proof.json")
    assert "weather" in json.loads(command(*transcribes))["text"]
    piped = json.loads(command("chat", "--json", "--max-tokens=2", "--temperature=0", input=asks[1]))
    assert (piped["text"], piped["finish_reason"]) == ("The capital", "length")
    exec(blocks("python")[1], names := {})
    assert capsys.readouterr().out.startswith(names["reply"].text)
    exec(blocks("python")[2], {})
    assert capsys.readouterr().out == blocks("text")[1]


def test_javascript_gives_a_schema_and_has_an_answer_continued(platform, tmp_path):
    (tmp_path / "chat.mjs").write_text(f"const url = {platform.urls[0]!r};{IN_JAVASCRIPT}")
    printed = node("chat.mjs", folder=install_package(tmp_path))
    assert printed.splitlines() == ['{"a": "é"}', " five"]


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
