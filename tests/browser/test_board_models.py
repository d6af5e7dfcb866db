"""Models in Try it: a photo to labels and boxes, texts compared, and the open camera. The models know three colours."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest
from PIL import Image
from playwright.sync_api import Page, expect

from browser.audit import findings, overflow
from browser.test_board_tryit import saved, send, task_of
from edgora.client.proofs import check_document, read_document
from edgora.wire.market.transactions import OfferFlag
from support.platforms.board_platform import BoardPlatform

pytestmark = pytest.mark.browser

PHONE = {"width": 390, "height": 844}


def test_a_phone_learns_what_it_sees_where_it_is_and_which_texts_are_alike(
    selling_platform: BoardPlatform, page: Page, tmp_path: Path, shot: Callable[[str], Path]
) -> None:
    photo = tmp_path / "sea.jpg"
    Image.new("RGB", (1600, 1200), (20, 60, 200)).save(photo)
    fetched: list[str] = []
    page.on("request", lambda request: "/models/" in request.url and fetched.append(request.url))
    page.set_viewport_size(PHONE)
    page.goto(selling_platform.url)
    expect(page.get_by_label("What to do")).to_have_value("classify")
    with selling_platform.runs_held():
        card = send(page, photo)
        expect(card.locator("[aria-current]")).to_have_text("compute")
        photo = photo.rename(tmp_path / "where.jpg")  # people tidy up while they wait
        page.reload()
    labels = card.get_by_role("list", name="What it is").get_by_role("listitem")
    expect(labels).to_have_text(["blue 98 %", "green 1 %", "red 0 %"])
    expect(card).to_contain_text(re.compile(r"Computed by server \d, natively, for [\d,.]+ g?wei"))
    expect(card.get_by_role("img")).to_have_js_property("naturalWidth", 1600)
    expect(card.locator(".slip-checks summary")).to_contain_text("quorum")
    assert task_of(selling_platform, card)["offer"]["long"]["files"] == []
    proof = read_document(saved(page, card, "Save the proof"))
    assert all(check.ok for check in check_document(proof, selling_platform.genesis.id))
    assert (findings(page), overflow(page)) == ([], [])
    shot("what-is-this")

    page.get_by_label("What to do").select_option("detect")
    card = send(page, photo)
    expect(card.locator(".box")).to_have_text(["blue"])
    box, picture = card.locator(".box").bounding_box(), card.get_by_role("img").bounding_box()
    assert box == pytest.approx(picture, abs=1), "this detector's box is the whole picture"

    page.get_by_label("What to do").select_option("embed")
    page.get_by_label("Texts").fill("red green\r\n<b>blue</b>\n\nred\ngreen red")
    page.get_by_role("button", name="Compute it").click()
    alike = page.get_by_role("list", name="How alike").get_by_role("listitem")
    expect(alike).to_have_text(["green red 100 %", "red 71 %", "<b>blue</b> 0 %"])
    assert not [url for url in fetched if "chunk" in url], "servers have the models, so the phone fetches none"


def test_the_open_camera_is_answered_frame_after_frame(
    selling_platform: BoardPlatform, page: Page, shot: Callable[[str], Path]
) -> None:
    def figure(name: str) -> object:
        return panel.locator(".facts > div", has=page.get_by_text(name, exact=True)).locator("dd")

    page.set_viewport_size(PHONE)
    page.goto(selling_platform.url)
    page.get_by_role("button", name="Hold the camera open").click()
    panel = page.get_by_role("region", name="The open camera")
    expect(panel.get_by_role("listitem").first).to_contain_text("green")
    expect(panel.get_by_role("status")).to_contain_text("of play money a frame")
    expect(figure("Answered")).to_have_text(re.compile(r"^([3-9]|\d\d+)$"))
    with selling_platform.runs_held():
        expect(figure("Dropped")).to_contain_text("after sending")
    expect(figure("Delay")).to_have_text(re.compile(r"\d m?s$"))
    expect(figure("Cost so far")).to_have_text(re.compile(r"^[\d,.]*[1-9].*wei$"))
    shot("camera")
    assert selling_platform.get("/v1/tasks?limit=1").json()["items"][0]["offer"]["flags"] & OfferFlag.CHANNEL
    track = panel.locator("video").evaluate_handle("video => video.srcObject.getVideoTracks()[0]")
    page.get_by_role("button", name="Close the camera").click()
    assert track.evaluate("track => track.readyState") == "ended"
    page.reload()
    expect(page.locator(".account")).to_contain_text("play money")
    stored = page.evaluate("async () => (await import('/static/edgora/page.js')).pageStorage().keys()")
    assert not [key for key in stored if key.startswith(("ticket/", "input/"))], "frames leave nothing behind"

    page.evaluate(
        "() => { navigator.mediaDevices.getUserMedia = () => Promise.reject(new DOMException('', 'NotAllowedError')); }"
    )
    page.get_by_role("button", name="Hold the camera open").click()
    expect(panel.get_by_role("status")).to_contain_text("The camera is not allowed")
    expect(page.get_by_text("Choose a picture")).to_be_visible()


def test_late_frames_are_dropped_and_the_advice_follows_device_and_link(
    selling_platform: BoardPlatform, page: Page
) -> None:
    page.goto(f"{selling_platform.url}/healthz")  # only the modules are needed
    told = page.evaluate("""async () => {
        const { FrameLoop } = await import('/static/js/models/frame-loop.js');
        let now = 0;
        const [sent, shown] = [[], []];
        const loop = new FrameLoop({
            now: () => now, onChange() {}, onAnswer: ({ at }) => shown.push(at),
            send() {
                const [at, { promise, resolve }] = [now, Promise.withResolvers()];
                sent.push({ at, answer: () => resolve({ at, cost: 7n }) });
                return promise;
            },
        });
        // A frame every 100 ms. The first is answered after 4 s and the second after 200 ms; the third only when it is too late.
        for (const answers = { 4000: 0, 4300: 1, 6100: 2, 6200: 3 }; now <= 6200; now += 100) {
            loop.offer();
            await sent[answers[now]]?.answer();
        }
        const { answered, dropped, late, spent } = loop;
        return { sent: sent.map(({ at }) => at), shown, figures: [answered, dropped, late, Number(spent)] };
    }""")
    assert told == {"sent": [0, 4100, 4400, 6000], "shown": [0, 4100, 6000], "figures": [3, 59, 1, 28]}

    def advice(quote: dict[str, object], slowness: float, mbits: float | None) -> str:
        said = page.evaluate(
            "async (given) => (await import('/static/js/tryit/advice.js')).adviseByTime(...given)",
            [quote, slowness, mbits],
        )
        return f"{said['send']} {said['why']}"

    # ResNet-50 takes 194 ms natively, so 253 + 180 ms installed; its 150 kB take 80 ms at 20 Mbit/s, and 1.6 s at 1.
    photo = {"runtime": "native/a/b", "expectedFuel": 583e6, "inputBytes": 150_000}
    assert advice(photo, 2, None) == "True A server: it answers in about 510 ms, and this browser would need 3.10 s."
    assert "answers in about 2.00 s. This browser would need 1.60 s, but" in advice(photo, 1, 1)
    work = {"fuelLimit": 2.6e9, "inputBytes": 10}  # a second on a server
    assert advice(work, 1, None).startswith("False This device")
    assert advice(work, 2, None).startswith("True A server")
    assert advice(work | {"inputBytes": 4e6}, 2, None).startswith("False This device")
