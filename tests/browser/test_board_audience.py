"""What an audience reads from a first screen: the papers' gains, PBFT's phases, and names that tell things apart."""

import re

import pytest
from playwright.sync_api import expect

from browser.audit import findings, overflow
from edgora.crypto.keys import SealingPublicKey
from edgora.ue.nicknames import nickname
from edgora.wire.encoding.hashing import keccak
from support.platforms import web

pytestmark = pytest.mark.browser


@pytest.fixture(autouse=True)
def projector(page):
    page.set_viewport_size({"width": 1280, "height": 720})


def call(page, module, function, *arguments):
    script = "async ([module, name, given]) => (await import(`/static/js/${module}.js`))[name](...given)"
    return page.evaluate(script, [module, function, list(arguments)])


def test_a_card_sums_a_papers_decisions_and_its_page_draws_the_training(platform, page):
    slot = {
        "paper": "privacy",
        "algorithm": "DRLO",
        "baseline": "RLO",
        "kind": "slot",
        "time_ms": 5,
        "measure": "reward",
    }
    values = [(-1, -4), (2, 2), (-3, -2)]
    slots = [slot | {"number": n, "value": own, "baseline_value": theirs} for n, (own, theirs) in enumerate(values)]
    for url in platform.urls:
        web.post(f"{url}/v1/dev/decisions", json={"decisions": slots}).raise_for_status()
    page.goto(f"{platform.url}/#/papers")
    card = page.locator('[data-paper="privacy"]')
    expect(card).to_contain_text("Deep Q-network gains 25 % over Q-learning: 1 decision better, 1 equal, 1 worse.")
    expect(card.get_by_role("slider")).to_have_attribute("aria-valuetext", re.compile(r"3: algorithm -2, baseline -4"))
    expect(page.locator('[data-paper="baas"] h2')).to_be_in_viewport(ratio=1)
    assert findings(page) == []
    card.get_by_role("link").first.click()
    expect(page.locator(".training .plot-legend li")).to_have_text(["deep Q-network", "Q-learning"])
    assert {"baas:ddqn", "baas:qlearning"} <= web.get(f"{platform.url}/trainings.json").json().keys()


def test_a_tie_and_a_loss_are_called_so_and_have_a_reason(platform, page):
    def words(own, theirs, **more):
        tally = {"algorithm": "qlearning", "baseline": "greedy", "kind": "round", "better": 1, "equal": 17, "worse": 2}
        sums = [{"decisions": 20, "value": own, "baseline_value": theirs}]
        tally["baseline_size"] = theirs
        told = call(page, "papers/gains", "describeGain", "mta", tally | {"uncontested": 0, "sums": sums} | more)
        return told["verdict"], bool(told["reason"])

    page.goto(f"{platform.url}/#/papers")
    assert words(90, 100) == words(110, 100, is_lower_better=True) == ("loses 10 % to", True)
    assert words(0, 0) == ("ties (0 %) with", True)
    assert words(100.2, 100, uncontested=17) == ("ties (+0.2 %) with", True)
    assert words(3, 0) == ("gains 3 over", False)


def test_the_ledger_opens_with_one_column_for_each_phase_in_whatever_order_messages_came(platform, page):
    came = [("PRE_PREPARE", 1), ("PREPARE", 0), ("COMMIT", 2), ("PREPARE", 3), ("EXECUTE", 0), ("COMMIT", 3)]
    [task] = platform.json("/v1/tasks?limit=1")["items"]
    height = platform.json(f"/v1/tx/{task['tx_hash']}")["height"]
    marks = [
        {"phase": phase, "server": server, "view": 0, "at_ms": 500 + 7 * place, "height": height}
        for place, (phase, server) in enumerate(came)
    ]
    record = {"server": 0, "validators": [0, 1, 2, 3], "marks": marks}
    page.route(f"**/blocks/{height}/phases", lambda route: route.fulfill(json=record))
    page.goto(f"{platform.url}/#/ledger")
    texts = ["pre-prepare", "0 ms", "prepare", "7 ms", "21 ms", "commit", "14 ms", "35 ms", "execute", "28 ms"]
    expect(page.locator(".phase text")).to_have_text(texts)
    expect(page.locator(".phases svg")).to_be_in_viewport(ratio=1)
    page.set_viewport_size({"width": 360, "height": 740})
    assert overflow(page) == []


def test_keys_devices_and_python_tasks_have_their_own_names(platform, page):
    [task] = platform.json("/v1/tasks?state=SETTLED&limit=1")["items"]
    keys = platform.json("/v1/servers")["items"][task["offer"]["source"]]["keys"]
    page.goto(f"{platform.url}/#/task/{task['id']}")
    expect(page.locator("#task-summary")).to_contain_text(nickname(task["offer"]["ue"]))
    expect(button := page.get_by_role("button", name="Show the envelope")).to_be_in_viewport()
    button.click()
    expect(envelope := page.locator("#task-envelope")).to_be_in_viewport()
    expect(envelope).to_contain_text(f"fingerprint {SealingPublicKey(bytes.fromhex(keys['rsa_spki'][2:])).kid[:8]}")
    for address in (f"0x{1_057 * word:04x}" for word in range(32)):
        assert call(page, "links", "deviceName", address) == nickname(address)
    for runtime, name in {"python": "Python", "env/science/0123": "Python in science", "onnx": "onnx"}.items():
        offer = {"module_digest": f"0x{keccak(b'').hex()}", "long": {"runtime": runtime}}
        assert call(page, "explorer/tasks", "programLink", offer) == name


def test_the_devices_of_earlier_fleets_leave_a_crowded_map(platform, page):
    def shown(fleets, at_ms):
        tracks = [
            {"ue": f"{fleet}{ue}", "source": 0, "startsAt": 60_000 * n, "marks": [{"at": 60_000 * n, "phase": "paid"}]}
            for n, fleet in enumerate(fleets)
            for ue in range(8)
        ]
        told = {"items": [{"ue": each["ue"]} for each in tracks], "silent": [each["ue"] for each in tracks[:-8]]}
        script = "async (given) => [...(await import('/static/js/city/presence.js')).presentDevices(...given).keys()]"
        return "".join(sorted(ue[0] for ue in page.evaluate(script, [tracks, told, at_ms])))

    page.goto(f"{platform.url}/#/papers")
    assert shown("abc", 200_000) == "c" * 8
    assert shown("abc", 5_000) == "a" * 8 + "c" * 8, "one who steps back sees who was busy then"
