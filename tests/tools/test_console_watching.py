"""The console's graphs and streams, and its layout, in Chromium, on `storage-node dev`."""

import contextlib
import re
from typing import TYPE_CHECKING

import pytest
from botocore.exceptions import ClientError
from conftest import conformance
from console_support import HOSTILE, column, key, press, screenshot, until, visit
from playwright.sync_api import Page, expect

pytestmark = pytest.mark.extended

if TYPE_CHECKING:
    from console_fixtures import Dev

pytest_plugins = ["console_fixtures"]

STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}


def shows(page, graph, line):
    """Whether the newest value of the line is above zero."""
    text = page.get_by_role("region", name=graph, exact=True).locator(".legend").text_content()
    return float(re.search(rf"{line} ([\d.]*)", text)[1] or 0) > 0


def test_the_graphs_show_requests_throttles_capacity_and_the_cache(page, dev):
    units = {"ReadCapacityUnits": 500, "WriteCapacityUnits": 1}
    name = dev.table(BillingMode="PROVISIONED", ProvisionedThroughput=units)
    cache = conformance.make_client(dev.cache_url)

    def with_traffic(*lines):
        cache.get_item(TableName=name, Key=key("cached"))
        dev.client.get_item(TableName=name, Key=key("other"))
        with contextlib.suppress(ClientError):
            dev.client.put_item(TableName=name, Item={**key("a"), "text": {"S": "x" * 100_000}})
        return all(shows(page, *line) for line in lines)

    visit(page, dev.url, "live")
    lines = [
        ("Requests", "Reads"),
        ("Latency", "99th percentile ≤"),
        ("Throttles and errors", "Throttled"),
        ("Cache", "Hits"),
    ]
    until(page, lambda: with_traffic(*lines) and "of 500" in page.locator("main").text_content())
    screenshot(page, "live")
    visit(page, dev.url, f"tables/{name}/metrics")
    until(page, lambda: with_traffic(("Read capacity", "Used"), ("Throttles and conflicts", "Writes throttled")))
    expect(page.get_by_role("region", name="Read capacity")).to_contain_text("Provisioned 500")


def test_the_overview_stops_polling_when_hidden_or_left(page, dev):
    page.clock.install()
    page.add_init_script("""
        const fetchOfBrowser = fetch;
        window.polls = 0;
        window.fetch = (path, options) => ((polls += path === "/v1/metrics"), fetchOfBrowser(path, options));
        window.isHidden = true;
        Object.defineProperty(document, "hidden", { get: () => isHidden });
    """)
    visit(page, dev.url, "")
    expect(page.get_by_role("heading", name="Overview")).to_be_visible()
    page.clock.run_for(10_000)
    assert page.evaluate("polls") == 0
    page.evaluate("isHidden = false; document.dispatchEvent(new Event('visibilitychange'))")
    expect(page.get_by_role("group", name="Nodes ready")).to_contain_text("1 of 1")
    page.get_by_role("link", name="PartiQL").click()
    expect(page.get_by_role("heading", name="PartiQL")).to_be_visible()
    polls = page.evaluate("polls")
    assert polls > 0
    page.clock.run_for(10_000)
    assert page.evaluate("polls") == polls


def test_records_of_a_stream_appear_as_they_come(page, dev):
    name = dev.table([{**key("a"), "text": {"S": "old"}}], StreamSpecification=STREAM)
    visit(page, dev.url, f"tables/{name}/stream")
    expect(page.get_by_text("Waiting for changes")).to_be_visible()
    dev.client.put_item(TableName=name, Item={**key("a"), "text": {"S": HOSTILE}})
    dev.client.delete_item(TableName=name, Key=key("a"))
    events = page.locator("tbody .badge")
    expect(events).to_have_text(["Remove", "Modify"])
    expect(page.locator("del")).to_have_text("old")
    expect(page.locator("ins")).to_have_text(HOSTILE)
    page.get_by_role("radio", name="Last 24 hours").check()
    expect(events).to_have_text(["Remove", "Modify", "Insert"])


def test_every_page_fits_a_narrow_screen_and_has_two_themes(page, dev):
    name = dev.table([{**key(HOSTILE * 5), "n" * 200: {"S": "x" * 500}}], StreamSpecification=STREAM)
    page.set_viewport_size({"width": 360, "height": 740})
    page.emulate_media(color_scheme="dark")
    tabs = [
        f"tables/{name}/{tab}"
        for tab in [
            "indexes",
            "stream",
            "metrics",
            "hot-keys",
            "advice",
            "usage",
            "backups",
            "global",
            "settings",
            "items",
        ]
    ]
    for path in [
        "overview",
        "transfers",
        "triggers",
        "tables",
        "create",
        "partiql",
        "live",
        "cluster",
        "backups",
        *tabs,
    ]:
        shown = page.query_selector("main > *")
        visit(page, dev.url, path)
        if shown:
            shown.wait_for_element_state("hidden")
        expect(page.locator("main h1")).to_be_visible()
        expect(page.locator(".loading")).to_have_count(0)
        expect(page.get_by_role("alert")).to_have_count(0)
        assert page.evaluate("document.documentElement.scrollWidth") <= 360, path
        screenshot(page, f"narrow-{path.split('/')[-1]}")
    column(page, 1).get_by_role("button").click()
    assert page.locator(".dialog-body").evaluate("body => body.scrollWidth <= body.clientWidth")
    page.keyboard.press("Escape")

    expect(page.locator("body")).to_have_css("background-color", "rgb(17, 20, 24)")
    press(page, "Switch between light and dark")
    page.reload()
    expect(page.locator("body")).to_have_css("background-color", "rgb(245, 246, 248)")


def test_new_tables_and_dead_nodes_appear_without_a_reload(page: Page, dev: "Dev") -> None:
    old = dev.table()
    page.clock.install()
    with page.expect_response("**/v1/cluster"):
        visit(page, dev.url, "tables")
    expect(page.get_by_role("row", name=old)).to_contain_text("Active")
    new = dev.table()
    page.route("**/v1/cluster", lambda route: route.fulfill(json={"nodes": [{"state": "Unreachable"}]}))
    page.clock.fast_forward(10_000)
    expect(page.get_by_role("row", name=new)).to_contain_text("Active")
    expect(page.get_by_role("navigation", name="Tables")).to_contain_text(new)
    expect(page.get_by_role("link", name="Cluster")).to_contain_text("1 down")
