"""Try it: a picture is sealed in the page, computed by a server, and comes back proven and paid."""

import re
import shlex
from collections.abc import Callable
from io import BytesIO
from pathlib import Path
from typing import Any

import pytest
from PIL import Image
from playwright.sync_api import BrowserContext, Locator, Page, Route, expect
from typer.testing import CliRunner

from browser.audit import overflow
from edgora.cli import app
from edgora.client import Wallet
from edgora.client.kernels import to_kernel_input
from edgora.kernels.bundled import verify_output
from edgora.kernels.images import Raster, photo
from support.platforms import web
from support.platforms.board_platform import BoardPlatform
from support.platforms.embedded import ECHO, binary
from support.platforms.waiting import until

pytestmark = pytest.mark.browser

NAME = "<b>mine & 写真.png"


def picture(folder: Path, name: str = NAME) -> Path:
    """A photo of 120 x 90."""
    path = folder / name
    path.write_bytes(Raster.from_file(photo()).crop(200, 100, 120, 90).to_png())
    return path


def plain(kind: str, width: int, height: int) -> bytes:
    """A gray picture in this format."""
    Image.new("L", (width, height), 90).save(file := BytesIO(), kind)
    return file.getvalue()


def send(page: Page, file: Path) -> Locator:
    """Choose a file and send it. Gives its card."""
    page.locator("#try-file").set_input_files(file)
    expect(page.locator(".try-price")).to_contain_text("Nothing is sent yet.")
    page.get_by_role("button", name="Compute it").click()
    return page.get_by_role("article", name=file.name)


def saved(page: Page, card: Locator, button: str) -> bytes:
    with page.expect_download() as download:
        card.get_by_role("button", name=button, exact=True).click()
    return download.value.path().read_bytes()


def task_of(platform: BoardPlatform, card: Locator) -> Any:
    """A delivered card's task, as the ledger has it."""
    address = card.get_by_role("link", name="On the ledger").get_attribute("href") or ""
    return platform.json(f"/v1/tasks/{address.removeprefix('#/task/')}")


def tasks_like(platform: BoardPlatform, task: Any) -> list[Any]:
    """All tasks of the same UE."""
    return platform.json(f"/v1/tasks?ue={task['offer']['ue']}")["items"]


def test_a_picture_comes_back_computed_proven_and_paid_and_the_rest_is_taken_out(
    own_platform: BoardPlatform, page: Page, tmp_path: Path, shot: Callable[[str], Path]
) -> None:
    """The page is loaded again while a server computes: nothing is lost, and nothing is sent twice."""
    page.goto(f"{own_platform.url}/#/try")
    source = picture(tmp_path)
    with own_platform.runs_held():
        card = send(page, source)
        expect(card.locator("[aria-current]")).to_have_text("compute")
        page.reload()
        expect(card.locator("[aria-current]")).to_have_text("compute")
    expect(card).to_have_attribute("data-state", "settled")
    card.get_by_role("slider").fill("20")
    shot("tryit")
    task = task_of(own_platform, card)
    assert task["state"] == "SETTLED"
    assert len(tasks_like(own_platform, task)) == 1

    result, proof = tmp_path / "result.png", tmp_path / "proof.json"
    result.write_bytes(saved(page, card, "Save"))
    proof.write_bytes(saved(page, card, "Save the proof"))
    output = Raster.from_file(result.read_bytes()).to_octets()
    assert verify_output("sobel", to_kernel_input("sobel", source.read_bytes(), {}), output)
    verified = CliRunner().invoke(app, ["verify", str(proof), "--output", str(result)])
    assert verified.exit_code == 0, verified.output

    account = page.locator(".account")
    account.locator("summary").click()
    account.get_by_role("button", name=re.compile("^Take .* out$")).click()
    expect(account).to_contain_text("Your deposit pays no new task. It is free from")
    account.get_by_role("button", name=re.compile("paid to your address$")).click()
    expect(account.get_by_role("alert")).to_contain_text("is locked for another")


def test_two_pages_share_a_key_and_a_node_may_die(
    own_platform: BoardPlatform, page: Page, context: BrowserContext, tmp_path: Path, watched: Any
) -> None:
    watched.expect("status of 502")
    page.goto(f"{own_platform.url}/#/try")
    expect(page.locator(".account")).to_contain_text("play money")  # it has made the key
    other = context.new_page()
    other.goto(f"{own_platform.url}/#/try")
    expect(other.locator(".account")).to_contain_text("play money")
    with own_platform.runs_held():
        cards = [send(page, picture(tmp_path, "one.png")), send(other, picture(tmp_path, "two.png"))]
        for card in cards:
            expect(card.locator("[aria-current]")).to_have_text("compute")
            expect(card).to_contain_text("has it")
        own_platform.stop_node(0)
    try:
        for card in cards:
            expect(card).to_have_attribute("data-state", "settled")
    finally:
        own_platform.start_node(0)
    tasks = [task_of(own_platform, card) for card in cards]
    assert {task["id"] for task in tasks} == {task["id"] for task in tasks_like(own_platform, tasks[0])}


@pytest.mark.usefixtures("first_visit")
def test_a_client_that_fails_to_load_is_reported(
    platform: BoardPlatform, page: Page, tmp_path: Path, watched: Any
) -> None:
    watched.expect("worker.js|could not be loaded")
    page.context.route("**/tryit/worker.js", lambda route: route.abort())
    page.goto(f"{platform.url}/#/try")
    page.locator("#try-file").set_input_files(picture(tmp_path))
    expect(page.locator(".try-price")).to_contain_text("load this page again")


def test_without_money_a_wallet_makes_the_deposit(own_platform: BoardPlatform, page: Page, tmp_path: Path) -> None:
    """On a chain that gives nothing away. The key then works in a terminal."""

    def no_development(route: Route) -> None:
        route.fulfill(json={**route.fetch(max_retries=5).json(), "development": False})

    def wallet(call: dict[str, Any]) -> Any:
        method = {"eth_requestAccounts": "eth_accounts"}.get(call["method"], call["method"])
        asked = {"jsonrpc": "2.0", "id": 1, "method": method, "params": call.get("params", [])}
        return web.post(own_platform.cluster.chain.url, json=asked).json()["result"]

    page.context.route("**/board.json", no_development)
    page.context.route("**/v1/info", no_development)
    page.expose_function("wallet", wallet)
    page.goto(f"{own_platform.url}/#/try")
    page.locator("#try-file").set_input_files(picture(tmp_path))
    said, deposit = page.locator(".try-price"), page.get_by_role("button", name="Deposit from a wallet")
    expect(said).to_contain_text("your key lacks")
    deposit.click()
    expect(page.get_by_role("alert")).to_contain_text("this browser has no wallet")
    page.evaluate("window.ethereum = { request: (call) => window.wallet(call) }")
    deposit.click()
    expect(page.get_by_role("button", name="Compute it")).to_be_enabled()

    key = tmp_path / "ue.key"
    key.write_bytes(saved(page, page.locator(".account"), "Save the key"))
    key.chmod(0o600)
    with own_platform.client(Wallet.load(key)) as ue:
        assert int(ue.account().free) > 0


_NEW_WALLET = """(account) => {
  const urls = {};
  let chainId = "0x1";
  window.ethereum = { urls, async request({ method, params }) {
    if (method === "eth_requestAccounts") return [account];
    if (method === "eth_chainId") return chainId;
    if (method === "wallet_addEthereumChain") [urls[params[0].chainId]] = params[0].rpcUrls;
    else if (method !== "wallet_switchEthereumChain") return window.callChain(urls[chainId], method, params);
    else if (params[0].chainId in urls) chainId = params[0].chainId;
    else throw { code: 4902, message: "Unrecognized chain ID" };
    return null;
  } };
}"""
"""It knows only Ethereum, and reaches another chain at the URL that the page gives it."""


def test_an_empty_wallet_learns_the_local_chain_and_deposits(own_platform: BoardPlatform, page: Page) -> None:
    def call_chain(url: str, method: str, params: list[Any]) -> Any:
        asked = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
        return web.post(url, json=asked, headers={"Origin": "chrome-extension://" + "a" * 32}).json()["result"]

    account, chain = "0x" + "Ab" * 20, own_platform.cluster.chain.url
    call_chain(chain, "anvil_impersonateAccount", [account])
    page.expose_function("callChain", call_chain)
    page.goto(f"{own_platform.url}/#/try")
    page.locator(".account summary").click()
    page.evaluate(_NEW_WALLET, account)
    page.get_by_role("button", name="Add the chain to a wallet").click()
    assert until(lambda: page.evaluate("window.ethereum.urls")) == {"0x7a69": chain}

    page.evaluate(_NEW_WALLET, account)  # a deposit adds the chain by itself
    page.locator(".account").get_by_role("button", name="from a wallet").click()
    expect(page.locator(".account summary")).to_contain_text("0.01 ether of play money")
    assert int(call_chain(chain, "eth_getTransactionCount", [account, "latest"]), 16) == 1


def test_a_module_of_ones_own_is_computed_and_a_refused_picture_returns_to_the_form(
    own_platform: BoardPlatform, page: Page, tmp_path: Path, watched: Any
) -> None:
    """They share a key, which takes long to make and fund."""
    module, data = tmp_path / "echo.wasm", tmp_path / "words.txt"
    module.write_bytes(binary(ECHO))
    data.write_text("</pre><script>window.ran = 1</script>")
    page.goto(f"{own_platform.url}/#/try")
    page.get_by_label("What to do").select_option("own")
    page.get_by_label("Module").set_input_files(module)
    page.locator("#try-file").set_input_files(data)
    page.get_by_role("button", name="Compute it").click()
    card = page.get_by_role("article", name="echo.wasm")
    assert data.read_bytes() in saved(page, card, "Save")
    assert page.evaluate("window.ran") is None

    watched.expect("status of 40[04]")
    refusal = {"code": "bad_request", "detail": "the account has too many tasks", "rule": "UE_TASKS_FULL"}
    page.context.route("**/v1/tasks?timeout_ms=*", lambda route: route.fulfill(status=400, json=refusal))
    page.set_viewport_size({"width": 390, "height": 500})
    page.get_by_label("What to do").select_option("sobel")
    card = send(page, picture(tmp_path, "x" * 90 + ".png"))
    expect(card).to_contain_text("The platform did not take it.You paid nothing.")
    expect(card.get_by_role("link")).to_have_count(0)
    assert overflow(page) == []
    card.get_by_role("button", name="Try this picture again").click()
    expect(page.locator(".chosen img")).to_be_in_viewport(ratio=1)


@pytest.mark.usefixtures("first_visit")
def test_this_device_computes_the_same_and_the_page_says_why_it_should(
    platform: BoardPlatform, page: Page, tmp_path: Path
) -> None:
    page.set_viewport_size({"width": 390, "height": 844})
    page.goto(platform.url)  # a phone begins with this view
    source = picture(tmp_path)
    page.locator("#try-file").set_input_files(source)
    page.locator(".try-more summary").click()
    page.get_by_label("Computed by").select_option("advised")
    expect(page.locator(".try-price")).to_contain_text("This device: it needs about")
    known = {task["id"] for task in platform.json("/v1/tasks")["items"]}
    page.get_by_role("button", name="Compute it").click()
    card = page.get_by_role("article", name=source.name)
    expect(card).to_contain_text("Nothing was sent or paid.")
    output = Raster.from_file(saved(page, card, "Save")).to_octets()
    assert verify_output("sobel", to_kernel_input("sobel", source.read_bytes(), {}), output)
    assert {task["id"] for task in platform.json("/v1/tasks")["items"]} == known


@pytest.mark.usefixtures("first_visit")
def test_the_page_is_light(platform: BoardPlatform, page: Page) -> None:
    """All that is loaded until a picture can be sent, as it comes over the network."""
    sizes: list[int] = []
    page.on("requestfinished", lambda r: "/static/" in r.url and sizes.append(r.sizes()["responseBodySize"]))
    page.goto(f"{platform.url}/#/try")
    expect(page.locator(".account")).to_contain_text("play money")
    while len(sizes) <= 50:
        page.wait_for_event("requestfinished")
    assert sum(sizes) < 300_000


def test_a_command_for_the_terminal_is_read_as_it_is_meant(platform: BoardPlatform, page: Page, tmp_path: Path) -> None:
    """Whatever a file is called, a shell takes it as one word."""
    page.goto(f"{platform.url}/#/try")
    page.get_by_label("What to do").select_option("blur")
    page.get_by_label("radius").fill("7")
    shown = page.locator(".try-more code")
    for name, part in (
        ("-rf.png", "-rf"),
        ("it's `id` $HOME; & *.png", "$HOME"),
        ("..\\back.png", "back"),
        ("päpstlich 写真.png", "写真"),
        ("!history!.png", "!history"),
    ):
        page.locator("#try-file").set_input_files(picture(tmp_path, name))
        expect(shown).to_contain_text(part)
        words = shlex.split(shown.text_content() or "")
        safe = f"./{name}" if name.startswith("-") else name
        assert words[:7] == ["edgora", "submit", safe, "--kernel", "blur", "--arg", "radius=7"]
        assert words[words.index("--out") + 1] == f"{safe.removesuffix('.png')}-blur.png"
        page.get_by_role("button", name="another one").click()


def test_a_picture_is_made_smaller_only_by_the_size_beside_its_price(platform: BoardPlatform, page: Page) -> None:
    def choose(width: int, height: int) -> None:
        file = plain("PNG", width, height)
        page.locator("#try-file").set_input_files({"name": "a.png", "mimeType": "image/png", "buffer": file})
        expect(page.locator(".try-price")).to_contain_text("Nothing is sent yet.")

    page.goto(f"{platform.url}/#/try")
    size, terminal = page.locator(".try-go").get_by_label("Size"), page.locator(".try-more")
    choose(1500, 2000)
    expect(size).to_be_visible()
    expect(size.locator("option:checked")).to_contain_text("960 x 1280")
    expect(terminal).to_contain_text("sends the picture as it is, not with 960 x 1280")
    size.select_option(label="1500 x 2000, as it is")
    expect(terminal).to_contain_text("The same in a terminal")
    page.get_by_role("button", name="another one").click()
    choose(3000, 1)
    expect(size).to_be_hidden()


_SHOW_CARD = """async (given) => {
  const { SubmissionCard } = await import("/static/js/tryit/submission-card.js");
  const ends = given.ends?.map((end) => ({ ...end, cost: end.cost === null ? null : BigInt(end.cost) }));
  return new SubmissionCard({ id: "1", name: "a.png", ...given, ends }, {}).outcome.innerHTML;
}"""


def test_a_card_links_what_was_paid_and_says_what_a_failure_has_cost(platform: BoardPlatform, page: Page) -> None:
    def card(**submission: Any) -> str:
        return page.evaluate(_SHOW_CARD, submission)

    page.goto(f"{platform.url}/#/try")
    result = {"code": "OK", "checks": [], "cost": "5", "executors": [1, 2], "tasks": ["0xb", "0xc"]}
    delivered = card(tasks=["0xa", "0xb", "0xc"], result=result, ended="settled")
    assert re.findall(r"#/task/(\w+)", delivered) == ["0xb", "0xc"]
    too_old = {"detail": "too old", "rule": "DEADLINE_TOO_SOON", "fix": "send it again; `edgora status` tells"}
    assert "You paid nothing. Try again in a minute." in card(error=too_old, ends=[])
    ends = [{"task": "0xa", "cost": 0, "reason": "UNAVAILABLE"}, {"task": "0xb", "cost": 7}]
    assert "What was computed costs 7 wei." in card(error={"detail": "lost", "field": "task"}, ends=ends)
    assert "No server finished" in card(error={"detail": "the task ended without a result: too late"}, ends=ends)
    assert "No server finished" not in card(error={"detail": "its result has expired", "field": "task"}, ends=ends)
    resumable = card(error={"detail": "silent", "passing": True}, ends=[{"task": "0xa", "cost": None}])
    assert "1 task may still be computed and paid" in resumable
    assert "Load this page again" in resumable


def test_what_cannot_be_computed_says_what_to_do(platform: BoardPlatform, page: Page, tmp_path: Path) -> None:
    page.goto(f"{platform.url}/#/try")
    said, button = page.locator(".try-price"), page.get_by_role("button", name="Compute it")
    broken = tmp_path / "broken.png"
    cut = [whole[: len(whole) // 2] for whole in (plain("PNG", 2000, 1500), plain("JPEG", 2000, 1500))]
    for content, words in (
        (cut[0], "damaged or cut off"),
        (b"no picture", "save it as PNG or JPEG"),
        (cut[1], "damaged or cut off"),
        (b"", "the file is empty"),
    ):
        broken.write_bytes(content)
        page.locator("#try-file").set_input_files(broken)
        expect(said).to_contain_text(words)
        expect(button).to_be_disabled()
        page.get_by_role("button", name="another one").click()
    for content, words in ((b"", "it is empty"), (b"some notes", "it is another kind of file")):
        page.locator("#try-key").set_input_files({"name": "ue.key", "mimeType": "text/plain", "buffer": content})
        expect(page.locator(".account .try-fault")).to_contain_text(words)
    page.get_by_label("What to do").select_option("blur")
    page.locator("#try-file").set_input_files(picture(tmp_path))
    for text, words in (("65", "radius: 1 to 64 are allowed"), ("$(id)", "radius: a whole number is needed")):
        page.get_by_label("radius").fill(text)
        expect(said).to_have_text(words)
        expect(button).to_be_disabled()
    page.get_by_label("radius").fill("")
    expect(button).to_be_enabled()
