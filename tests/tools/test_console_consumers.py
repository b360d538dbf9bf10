"""The console's page of triggers and migrations, through `stator console`."""

import json
from datetime import datetime, timedelta, timezone
from typing import Any

import pytest
from access_support import Json, allow, strings, unique
from console_support import HOSTILE, labelled, screenshot, sign_in_as, visit
from playwright.sync_api import Locator, Page, expect
from tls_only import TlsNode, own_items

pytestmark = pytest.mark.extended

pytest_plugins = ["console_fixtures", "tls_only"]

POLL_MILLIS = 5000
SEQUENCE_NUMBER = "4200000000000000000000000017"


class StateTable:
    """Its entries are dated by the page's clock, which stands still."""

    def __init__(self, page: Page, node: TlsNode, name: str) -> None:
        self.name, self.client, self.now = name, node.client("dynamodb"), datetime.now(timezone.utc)
        page.clock.set_fixed_time(self.now)
        # The page would correct a clock that has fallen behind the server's.
        page.route("**/settings.json", lambda route: route.fulfill(json=route.fetch().json()))

    def create(self) -> str:
        keys = {"consumer": "HASH", "entry": "RANGE"}
        created = self.client.create_table(
            TableName=self.name,
            KeySchema=[{"AttributeName": name, "KeyType": role} for name, role in keys.items()],
            AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in keys],
            BillingMode="PAY_PER_REQUEST",
        )
        self.client.get_waiter("table_exists").wait(TableName=self.name, WaiterConfig={"Delay": 1, "MaxAttempts": 120})
        return created["TableDescription"]["TableArn"]

    def ago(self, seconds: int) -> str:
        return (self.now - timedelta(seconds=seconds)).strftime("%Y-%m-%dT%H:%M:%S.%f123Z")

    def put(self, consumer: str, entry: str, value: Json) -> None:
        self.client.put_item(TableName=self.name, Item=strings(consumer=consumer, entry=entry, json=json.dumps(value)))

    def trigger(self, name: str, age: int = 0, **members: Any) -> None:
        status = {"table": "orders", "updatedAt": self.ago(age), "paused": False, "workers": 2, "shards": 4}
        status |= {"lagMillis": 0, "counts": {"delivered": 1234, "givenUp": 2}, "expired": None, "blocked": []}
        self.put(f"trigger/{name}", "status", status | members)

    def migration(self, name: str, phase: str, age: int = 0, **members: Any) -> None:
        progress = {"phase": phase, "sourceTable": "old", "table": "new", "copiedItems": 250}
        self.put(f"migration/{name}", "progress", progress | {"updatedAt": self.ago(age)} | members)


def cells(page: Page, card: str, name: str) -> Locator:
    rows = page.get_by_role("region", name=card, exact=True).get_by_role("row")
    return rows.filter(has=page.get_by_text(name, exact=True)).get_by_role("cell")


def test_the_page_says_how_to_begin_and_then_shows_each_report(page: Page, tls_node: TlsNode, relay: str) -> None:
    state = StateTable(page, tls_node, "stator-consumers")
    visit(page, relay, "triggers")
    sign_in_as(page, tls_node.root)
    expect(page.get_by_text("There is no state table stator-consumers")).to_be_visible()
    expect(page.get_by_text("stator trigger run")).to_be_visible()
    screenshot(page, "no-triggers")

    state.create()
    blocked = {"shardId": "shardId-7", "sequenceNumber": SEQUENCE_NUMBER, "attempts": 9, "since": state.ago(90)}
    error = {"at": state.ago(1), "message": HOSTILE}
    state.trigger("audit", lagMillis=250)
    state.put("trigger/audit", "shard/1", {"paused": True})
    state.trigger("mail", lagMillis=90_000, lastError=error, blocked=[blocked | {"message": HOSTILE}])
    state.trigger("search", paused=True, lagMillis=None, expired={"times": 3, "lastAt": state.ago(7200)})
    state.trigger(HOSTILE, age=300)
    state.migration("carts", "Copying", estimatedItems=1000)
    state.migration("users", "ReadyToSwitch", lagMillis=1500)
    state.migration("stock", "Replaying", age=300, lagMillis=0)
    state.migration("prices", "Done", age=9000, comparedItems=260, repairedItems=1)
    state.migration("reviews", "Failed", age=9000, message=HOSTILE)
    page.clock.run_for(POLL_MILLIS)

    expect(cells(page, "Migrations", "reviews")).to_contain_text(["Failed", HOSTILE])
    screenshot(page, "triggers")
    expect(page.get_by_role("alert")).to_contain_text("Records expired before search read them3 times")
    audit = ["audit", "orders", "Running", "250 ms", "2", "1,234", "0", "2", "–"]
    expect(cells(page, "Triggers", "audit")).to_have_text(audit)
    expect(cells(page, "Triggers", "mail")).to_contain_text(["Blocked", "1 min 30 s", HOSTILE])
    expect(cells(page, "Blocked records", "mail")).to_contain_text([f"{SEQUENCE_NUMBER}shardId-7", "9", HOSTILE])
    expect(cells(page, "Triggers", "search")).to_contain_text(["PausedRecords expired", "Unknown"])
    expect(page.get_by_role("row").filter(has_text="Last report").first.get_by_role("cell")).to_contain_text(
        [HOSTILE, "UnknownLast report", "Unknown", "1,234"]
    )
    expect(cells(page, "Migrations", "carts")).to_contain_text(["old", "new", "Copying", "250 copied of about 1,000"])
    expect(page.get_by_role("meter")).to_have_attribute("aria-valuenow", "25")
    expect(cells(page, "Migrations", "users")).to_contain_text(["Ready to switch", "1.5 s"])
    expect(cells(page, "Migrations", "stock")).to_contain_text(["UnknownLast report", "Unknown"])
    expect(cells(page, "Migrations", "prices")).to_contain_text(["Done", "260 compared, 1 repaired"])


def test_a_reader_of_one_trigger_opens_it_by_keyboard(page: Page, tls_node: TlsNode, relay: str) -> None:
    state = StateTable(page, tls_node, unique("state"))
    arn = state.create()
    state.trigger("mail")
    state.trigger("other")
    visit(page, relay, f"triggers?table={state.name}")
    sign_in_as(page, tls_node.session(allow("dynamodb:ListTables"), own_items("dynamodb:GetItem", arn, "trigger/mail")))
    expect(page.get_by_role("alert")).to_contain_text("dynamodb:Scan")
    expect(page.get_by_text("With a name, dynamodb:GetItem is enough")).to_be_visible()
    page.keyboard.press("Tab")
    page.keyboard.press("Tab")
    expect(labelled(page, "Name")).to_be_focused()
    page.keyboard.type("mail\n")
    expect(cells(page, "Triggers", "mail")).to_contain_text(["Running"])
    expect(page.get_by_role("alert")).to_have_count(0)

    # What the page last read grows old while it cannot read again.
    page.route(f"{relay}/", lambda route: route.abort())
    page.clock.set_fixed_time(state.now + timedelta(seconds=61))
    page.clock.run_for(POLL_MILLIS)
    expect(page.get_by_role("alert")).to_contain_text("cannot be reached")
    expect(cells(page, "Triggers", "mail")).to_contain_text(["UnknownLast report"])
