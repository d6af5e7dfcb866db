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
    expect(card).to_contain_text("In this run, deep Q-network scores 2 points better than the simpler Q-learning.")
    expect(card.get_by_role("slider")).to_have_attribute("aria-valuetext", re.compile(r"3: method -2, baseline -4"))
    assert findings(page) == []
    card.get_by_role("link").first.click()
    expect(page.locator(".gain")).to_contain_text("gains 2 points over Q-learning: 1 decision better, 1 equal")
    expect(page.locator(".paper-verdict")).to_contain_text("97 % of the time")
    expect(page.locator(".training .plot-legend li")).to_have_text(["deep Q-network", "Q-learning"])
    assert {"baas:ddqn", "baas:qlearning"} <= web.get(f"{platform.url}/trainings.json").json().keys()


def paper_at_work(platform, name, kind, *algorithms, baseline):
    """An item of /v1/papers. Each algorithm has replaced the one before it, and has made fewer decisions."""
    tally = {"kind": kind, "baseline": baseline, "measure": "score", "is_lower_better": False, "baseline_size": 1000}
    tally |= {"better": 9, "equal": 0, "worse": 0, "uncontested": 0}
    tallies = [
        tally | {"algorithm": algorithm, "sums": [{"decisions": 900 - n, "value": 2490, "baseline_value": 1000}]}
        for n, algorithm in enumerate(algorithms)
    ]
    newest = {"paper": name, "algorithm": algorithms[-1], "kind": kind, "number": 7}
    return {"name": name, "newest": newest | {"time_ms": platform.json("/v1/info")["time_ms"]}, "tallies": tallies}


def answer(page, papers, winners):
    """`winners` are those of the rounds from 7 on; None is the built-in plan."""
    rounds = [
        {"round": number, "closed_ms": 5, "winner": winner or "greedy", "winner_validator": 0 if winner else None}
        for number, winner in enumerate(winners, 7)
    ]
    page.route("**/v1/papers", lambda route: route.fulfill(json={"items": papers}))
    page.route("**/v1/allocations?limit=10", lambda route: route.fulfill(json={"items": rounds[::-1]}))


def test_five_cards_fit_one_screen_and_no_live_figure_stands_for_the_verdict(platform, page):
    live = {
        "privacy": ("slot", "DRLO", "RLO", "It does not hide the phone.", "does not measure hiding"),
        "tcr": ("plan", "tcr:dashf", "tcr:gucaa", "It works.", "a tougher baseline"),
        "dpe": ("plan", "dpe:daur", "dpe:gucaa", "It works, narrowly.", "a tougher baseline"),
        "mta": ("round", "qlearning-explore", "greedy", "but not from learning.", "need not come from learning"),
        "baas": ("grants", "baas:ddqn", "baas:qlearning", "No gain.", "Over many runs, they tie"),
    }
    papers = [paper_at_work(platform, name, *each[:2], baseline=each[2]) for name, each in live.items()]
    answer(page, papers, ["qlearning-explore", None])
    page.goto(f"{platform.url}/#/papers")
    expect(page.locator("[data-paper] .uplot")).to_have_count(5)
    footer = page.locator("#foot").bounding_box()
    for name, (*_, verdict, caveat) in live.items():
        card = page.locator(f'[data-paper="{name}"]')
        expect(card.locator("h2")).to_have_text(re.compile(rf"^{name}: .+\?$"))
        expect(card.locator(".paper-verdict")).to_contain_text(verdict)
        expect(card.locator(".paper-run")).to_have_text(re.compile(rf"^In this run, .+ 149 % better .+{caveat}\.$"))
        box = card.bounding_box()
        assert box["y"] + box["height"] <= footer["y"] < 720, name
    page.set_viewport_size({"width": 360, "height": 740})
    assert overflow(page) == []


@pytest.mark.parametrize(
    ("algorithms", "winners", "city", "card"),
    [
        (["qlearning"], ["qlearning", None], "Q-learning places tasks", "from learning."),
        (["qlearning", "exact"], ["exact"], "exact optimum places tasks", "That is not the paper's method."),
        (
            ["qlearning"],
            ["qlearning", "example:Soonest"],
            "example:Soonest now places tasks, instead of Q-learning",
            "",
        ),
        (["qlearning"], ["qlearning", "mine:greedy"], "mine:greedy now places tasks, instead of Q-learning", ""),
        (["qlearning"], [None, None, None], "the built-in greedy plan now places tasks, instead of Q-learning", ""),
    ],
)
def test_the_policy_that_is_named_is_the_one_that_decides(platform, page, algorithms, winners, city, card):
    paper = paper_at_work(platform, "mta", "round", *algorithms, baseline="greedy")
    paper["newest"]["number"] = 7 if winners[0] else 6
    answer(page, [paper], winners)
    page.goto(f"{platform.url}/#/city")
    expect(page.locator(".papers li")).to_have_text(f"mta {city}")
    page.goto(f"{platform.url}/#/papers")
    expect(page.locator('[data-paper="mta"] .paper-run')).to_have_text(re.compile(f"{card or f'But {city}.'}$"))


def test_amounts_in_a_sentence_are_rounded_and_prices_are_not(platform, page):
    page.goto(f"{platform.url}/#/papers")
    script = """async (sentence) => (await import('/static/js/dom.js')).withAmounts(sentence)
        .map((part) => (part.title ? `${part.textContent} [${part.title}]` : part)).join('')"""
    told = page.evaluate(script, "1,998.2680844 gwei at 12.345 gwei/Mfuel, the built-in greedy 0.038945333")
    assert told == (
        "1,999 gwei [1,998,268,084,400 wei] at 12.345 gwei/Mfuel, the built-in greedy 0.03895 gwei [38,945,333 wei]"
    )
    already_rounded = "worth 12,341 gwei, the built-in greedy 12,345"
    assert page.evaluate(script, already_rounded) == already_rounded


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
    assert words(3, 0) == ("gains 3 points over", False)
    assert words(135, 30, baseline_size=700) == ("gains 105 points over", False), "the chart ends at 135 and 30"
    assert words(-0.5, 0.2, baseline_size=700)[0].startswith("ties")
    assert words(96, -15, baseline_size=1000) == ("gains 111 points over", False)
    assert words(-90, -100, baseline_size=100) == ("gains 10 % over", False)
    notes = [call(page, "papers/texts", "noteOn", {"paper": paper, "kind": "plan"}) for paper in ("tcr", "dpe")]
    assert ["DASHF" in note for note in notes] == [True, False]
    assert call(page, "market/rounds", "policyText", "*") == "all of its policies"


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
