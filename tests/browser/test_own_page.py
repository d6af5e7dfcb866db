"""The examples of docs/javascript.md, as they stand, in a developer's page on another port."""

import json
import re
from collections.abc import Callable
from pathlib import Path

import pytest
from PIL import Image
from playwright.sync_api import Page, expect

from edgora.client.proofs import check_document, read_document
from integration.test_js_programs import COPY
from integration.test_manual import blocks
from support.platforms.board_platform import BoardPlatform
from support.platforms.embedded import binary

pytestmark = pytest.mark.browser

FOR_NODE = """
export * from "http://127.0.0.1:8080/static/edgora/page.js";
export { pageStorage as folderStorage } from "http://127.0.0.1:8080/static/edgora/page.js";
export const openAsBlob = async (path) => (await fetch(path)).blob();
export const readFile = async (path) => new Uint8Array(await (await fetch(path)).arrayBuffer());
export const writeFile = async (path, content) => { written[path] = await new Blob([content]).text(); };
export const mkdir = () => {}, dirname = () => {};
Object.assign(globalThis, { written: {}, printed: [], process: { stdout: { write() {} } } });
console.log = (...words) => printed.push(words.join(" "));
"""
"""What the examples import in place of Node's modules."""
Publish = Callable[[str, str], str]


@pytest.fixture
def publish(selling_platform: BoardPlatform, own_site: tuple[str, Path], watched) -> Publish:
    """Puts a file on the developer's site, with this platform's ports, and returns its URL."""
    origin, folder = own_site
    for url in (origin, *selling_platform.urls):
        watched.expect(f"foreign host: {re.escape(url)}/")

    def write(name: str, text: str) -> str:
        text = text.replace("http://127.0.0.1:8080", selling_platform.url)
        (folder / name).write_text(text.replace("http://127.0.0.1:8100", selling_platform.urls[0]))
        return f"{origin}/{name}"

    write("favicon.ico", "")
    return write


def test_a_page_draws_the_edges_of_a_chosen_file(page: Page, publish: Publish, tmp_path: Path) -> None:
    (example,) = blocks("docs/javascript.md", "html")
    picture = Image.new("L", (40, 30))
    picture.paste(255, (20, 0, 40, 30))
    picture.save(tmp_path / "half.png")
    page.goto(publish("edges.html", example))
    page.locator("input").set_input_files(tmp_path / "half.png")
    expect(page.locator("canvas")).to_have_attribute("width", "40")
    row = page.locator("canvas").evaluate("canvas => [...canvas.getContext('2d').getImageData(0, 9, 40, 1).data]")
    assert [x for x, red in enumerate(row[::4]) if red] == [19, 20]


def test_the_examples_for_node_run_in_a_page(
    selling_platform: BoardPlatform, page: Page, publish: Publish, own_site: tuple[str, Path]
) -> None:
    (own_site[1] / "render.wasm").write_bytes(binary(COPY))
    publish("scene.obj", "v 0 0 0")
    imports = dict.fromkeys(("edgora/node", "node:fs", "node:fs/promises", "node:path"), publish("node.js", FOR_NODE))
    page.goto(publish("examples.html", f'<script type="importmap">{json.dumps({"imports": imports})}</script>'))
    for number, example in enumerate(blocks("docs/javascript.md", "js")):
        page.evaluate("async url => { await import(url); }", publish(f"example{number}.js", example))
    written, printed = page.evaluate("[written, printed]")
    assert re.fullmatch(r"paid \d+ wei .*\nat most \d+ wei.*\nred, in the .*\n2 \d+\n64\n64\n64", "\n".join(printed))
    assert written["out/copy"] == "v 0 0 0"
    proof = read_document(written["proof.json"].encode())
    assert all(check.ok for check in check_document(proof, selling_platform.genesis.id))
