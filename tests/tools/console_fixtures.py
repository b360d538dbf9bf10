"""Fixtures of the tests of the console.

With STATOR_CONSOLE_ASSETS=libs/console/assets the browser takes scripts and styles from that folder, so that a change
needs no build. With STATOR_CONSOLE_SCREENSHOTS=FOLDER the tests save what they see.
"""

import os
import pathlib
import shutil
import urllib.parse

import pytest
from conftest import conformance
from console_support import DEADLINE_SECONDS, PLAIN_HOST
from harness import DaxProxy, DevNode, free_ports
from playwright.sync_api import sync_playwright

CHROMIUM_FLAGS = [
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    f"--host-resolver-rules=MAP {PLAIN_HOST} 127.0.0.1",
]


class Dev:
    """A `storage-node dev` that throttles, and knows of the cache in front of it."""

    def __init__(self, folder):
        (cache_ops,) = free_ports(1)
        self.node = DevNode(folder, "--throttling=configured", f"--cache-metrics=127.0.0.1:{cache_ops}")
        self.cache = DaxProxy("dev", folder / "cache", self.node.url, ops=cache_ops)
        self.url, self.cache_url = self.node.url, self.cache.url
        self.buckets = folder / "data/backups"
        self.client = conformance.make_client(self.url)

    def table(self, items=(), **settings):
        """Makes a table with the string keys `pk` and `sk`, unless the settings name other types."""
        name = conformance.create_table(self.client, **{"sort_key": "S", **settings})
        requests = [{"PutRequest": {"Item": item}} for item in items]
        for start in range(0, len(requests), 25):
            answer = self.client.batch_write_item(RequestItems={name: requests[start : start + 25]})
            assert not answer["UnprocessedItems"]
        return name

    def items(self, table):
        items = self.client.get_paginator("scan").paginate(TableName=table, ConsistentRead=True).search("Items")
        return sorted(items, key=lambda item: str((item["pk"], item.get("sk"))))


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    running = Dev(tmp_path_factory.mktemp("dev"))
    with running.node, running.cache:
        yield running


@pytest.fixture(scope="module")
def browser():
    chromium = shutil.which("chromium")
    assert chromium, "the tests of the console need chromium on the PATH"
    with sync_playwright() as playwright:
        running = playwright.chromium.launch(executable_path=chromium, args=CHROMIUM_FLAGS)
        yield running
        running.close()


@pytest.fixture
def page(browser):
    """A test fails if its page throws, breaks its content policy, runs an alert, or asks another host for anything."""
    context = browser.new_context(viewport={"width": 1360, "height": 820}, timezone_id="Asia/Kolkata")
    context.set_default_timeout(DEADLINE_SECONDS * 1000)
    if assets := os.environ.get("STATOR_CONSOLE_ASSETS"):
        context.route("**/console/**", lambda route: serve_from(pathlib.Path(assets), route))
    opened = context.new_page()
    faults = []

    def on_dialog(dialog):
        if dialog.type == "alert":
            faults.append(f"alert: {dialog.message}")
        dialog.accept()

    def on_request(request):
        if urllib.parse.urlparse(request.url).hostname not in (None, "127.0.0.1", PLAIN_HOST):
            faults.append(request.url)

    opened.on("pageerror", lambda error: faults.append(error.stack))
    opened.on("console", lambda line: faults.append(line.text) if "Content Security Policy" in line.text else None)
    opened.on("dialog", on_dialog)
    opened.on("request", on_request)
    yield opened
    context.close()
    assert faults == []


def serve_from(folder, route):
    name = urllib.parse.urlparse(route.request.url).path.removeprefix("/console/") or "index.html"
    # Chromium does not let a document that came from no server call this machine.
    if name in ("settings.json", "index.html"):
        route.fallback()
    else:
        route.fulfill(path=folder / name)
