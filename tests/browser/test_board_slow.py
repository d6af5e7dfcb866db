"""Slow nodes are not shown as broken. The page's clock is the test's, so nothing here waits for a timeout."""

import re

import pytest
from playwright.sync_api import expect

pytestmark = pytest.mark.browser

HOLD = """{
    const send = fetch;
    const slow = window.slow = { pattern: /^$/, held: new Set(), nowMs: 0 };
    performance.now = () => slow.nowMs;
    window.fetch = (url, options) => (!slow.pattern.test(url) ? send(url, options) : new Promise((resolve, reject) => {
        const request = { url, release: () => resolve(send(url, options)) };
        slow.held.add(request);
        options.signal.addEventListener("abort", () => { slow.held.delete(request); reject(options.signal.reason); });
    }));
    slow.release = () => { slow.pattern = /^$/; for (const request of slow.held) request.release(); slow.held.clear(); };
}"""
"""Holds the requests that match `slow.pattern` until `slow.release()`, or until the page gives them up.

The clock by which the page times its requests is `slow.nowMs`.
"""


def test_nodes_that_are_all_slow_are_waited_for_and_a_task_follows_the_page_to_another_node(
    platform, page, first_visit
):
    [task] = platform.json("/v1/tasks?state=SETTLED&limit=1")["items"]
    page.add_init_script(HOLD + r"slow.pattern = /nodes\/\d\/v1\/status/;")
    page.goto(f"{platform.url}/#/ledger")
    mark, quorum = page.locator("#link-state"), page.locator("#quorum")
    expect(quorum).to_have_text("Asking the nodes whether the ledger runs.")
    page.wait_for_function("() => slow.held.size === 4")
    page.evaluate("slow.nowMs += 9_000")
    expect(mark).to_have_attribute("data-slow", "true")
    expect(quorum).to_have_attribute("data-kind", "wait")
    page.evaluate("slow.release()")
    expect(quorum).to_contain_text("All 4 validators are heard")
    expect(mark).to_have_attribute("data-slow", "false")

    # The first node that is asked for the task's events never gives them, and then fails.
    page.evaluate(rf"slow.pattern = /{task['id']}\/events/; location.hash = '#/task/{task['id']}'")
    last_step = page.locator('#steps [data-step="7"] > p')
    expect(last_step).to_have_text("Asking the node.")
    page.wait_for_function("""() => [...slow.held].some(({ url }) => {
        slow.pattern = new RegExp(`${url.split('/v1/')[0]}/v1/status`);
        return url.endsWith('status');
    })""")
    page.evaluate("slow.nowMs += 5_000")
    expect(last_step).to_contain_text("from the deposit")


def test_a_rising_height_stands_in_for_a_late_judgement(platform, page):
    page.goto(f"{platform.url}/#/audits")
    told = page.evaluate("""async () => {
        const { describeQuorum, QuorumTracker, severityOf } = await import('/static/js/ledger/quorum.js');
        const voters = [0, 1, 2, 3].map((index) => ({ index, connected: true, last_heard_ms: 400, committed_height: 9, view: 0 }));
        const tracker = new QuorumTracker();
        const tell = (committed_height, judgement) => {
            const statuses = new Map([[0, { index: 0, ok: true, status: { committed_height, quorum: 3, voters } }]]);
            tracker.update(statuses);
            const quorum = tracker.quorum(statuses, judgement, Date.now() + 9_000);
            return `${severityOf(quorum)}: ${describeQuorum(quorum)}`;
        };
        const slow = [tell(9, null), tell(10, null), tell(11, { ledger: 'UNKNOWN', voting: [0], unconfirmed: [1, 2, 3] })];
        for (const voter of voters.slice(2)) voter.connected = false;
        return [...slow, tell(12, null)];
    }""")
    assert told[0].startswith("warn: This page is still finding out")
    assert told[1:3] == ["warn: The ledger runs, but nodes answer slowly."] * 2
    assert "The ledger runs" not in told[3], "two of four validators are gone"


def test_good_news_keeps_its_colour_in_a_banner_that_leaves_a_phones_screen_free(platform, page, first_visit):
    page.set_viewport_size({"width": 390, "height": 740})
    page.route("**/js/main.js", lambda route: route.fulfill(body="", content_type="text/javascript"))
    page.goto(platform.url)
    kinds = page.evaluate("""async () => {
        const { mountBanner } = await import('/static/js/shell/banner.js');
        const status = { broken: { disk: '' }, troubles: { disk: { cause: 'its disk is full, '.repeat(40) } } };
        const [listeners, banner] = [{}, document.getElementById('banner')];
        const platform = { node: { index: 0 }, notice: { kind: 'back', sentence: 'node 3 is back' }, now: Date.now,
            on: (type, listener) => { listeners[type] = listener; } };
        mountBanner(platform, document.getElementById('link-state'), banner);
        listeners.node(platform.notice);
        listeners.status(new Map([[0, { index: 0, status }]]));
        return [...banner.children].map((line) => line.dataset.kind);
    }""")
    assert kinds == ["bad", "good"]
    assert page.locator("#banner").bounding_box()["height"] <= 740 / 4


def test_a_search_that_goes_on_and_a_load_without_tasks_are_explained(platform, page):
    use = {"money": None, "functions": [], "uncounted": 0, "searching": True}
    page.route("**/v1/contract/use", lambda route: route.fulfill(json=use))
    page.goto(f"{platform.url}/#/contract")
    expect(page.locator("#unused-functions")).to_have_text(re.compile("^This node is still looking for calls"))
    servers = platform.json("/v1/servers")
    servers["items"][0] |= {"tasks": 0, "used": servers["items"][0]["credit"]}
    page.route("**/v1/servers", lambda route: route.fulfill(json=servers))
    page.goto(f"{platform.url}/#/servers")
    expect(page.locator('.servers td[data-label="Load"]').first).to_contain_text("audits and checks")
