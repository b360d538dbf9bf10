"""The console's pages about items, in Chromium, on `storage-node dev`."""

import gzip
import json
import os
import shlex
import sys
from typing import TYPE_CHECKING

import pytest
from cli_support import wait_for_window
from console_support import (
    BIG,
    HOSTILE,
    code,
    column,
    dialog,
    key,
    labelled,
    press,
    screenshot,
    shell,
    submit,
    until,
    visit,
)
from playwright.sync_api import Page, Route, expect

pytestmark = pytest.mark.extended

if TYPE_CHECKING:
    from console_fixtures import Dev

pytest_plugins = ["console_fixtures"]

EVERY_TYPE = {
    **key(HOSTILE),
    HOSTILE: {"S": '=1+1,"a"\r\nß😀'},
    "__proto__": {"M": {"constructor": {"N": BIG}}},
    "bytes": {"B": b"\x00\xff\x10"},
    "list": {"L": [{"NULL": True}, {"BOOL": False}, {"BS": [b"\x01"]}, {"S": ""}]},
    "numbers": {"NS": [f"0.{BIG}"]},
    "texts": {"SS": ["a"]},
}


def open_item(page, text):
    page.locator(".results tbody").get_by_role("button", name=text, exact=True).click()
    expect(dialog(page)).to_contain_text("Edit item")


def choose(scope, name):
    scope.get_by_role("radio", name=name).first.check()


def export(page, format, folder):
    press(page, "Export")
    choose(dialog(page), format)
    with page.expect_download() as download:
        submit(page, "Download")
    path = folder / download.value.suggested_filename
    download.value.save_as(path)
    return path


def test_query_scan_pages_sorting_and_links(page, dev):
    items = [{**key("a", f"{number:03}"), "size": {"N": f"{BIG[:-3]}{number * 7 % 120:03}"}} for number in range(120)]
    name = dev.table([*items, {**key("b"), "address": {"M": {"city": {"S": HOSTILE}}}}])
    visit(page, dev.url, f"tables/{name}/items")
    summary = page.locator(".results footer")
    expect(summary).to_contain_text("1–50 of 50+")
    press(page, "Next page")
    expect(summary).to_contain_text("51–100 of 100+")
    press(page, "Read all")
    expect(summary).to_contain_text("51–100 of 121 ")
    press(page, "size")
    press(page, "size")
    expect(column(page, 3).nth(0)).to_have_text(f"{BIG[:-3]}119")
    expect(column(page, 3).nth(1)).to_have_text(f"{BIG[:-3]}118")
    labelled(page, "Find in results").fill("ONERROR")
    expect(column(page, 1)).to_have_text(["b"])

    press(page, "Filter")
    labelled(page, "Filter 1 attribute").fill("address.city")
    labelled(page, "Filter 1 value").fill(HOSTILE)
    press(page, "Run")
    expect(summary).to_contain_text("1–1 of 1 · 121 scanned")
    press(page, "Code")
    assert [item["pk"] for item in json.loads(shell(code(dialog(page), "AWS CLI")))["Items"]] == [{"S": "b"}]
    assert "'Count': 1," in shell(shlex.join([sys.executable, "-c", code(dialog(page), "Python")]))
    submit(page, "Close")

    labelled(page, "Filter 1 attribute").fill("size")
    expect(labelled(page, "Filter 1 type")).to_have_value("N")
    labelled(page, "Filter 1 value").fill("1,5")
    press(page, "Run")
    expect(page.get_by_role("alert")).to_contain_text("has a comma")
    press(page, "Remove filter 1")
    choose(page, "Query")
    labelled(page, "Partition key value").fill("a")
    labelled(page, "Sort key condition").select_option("between")
    labelled(page, "Sort key value").fill("010")
    labelled(page, "Sort key upper value").fill("012")
    labelled(page, "Descending").check()
    press(page, "Run")
    expect(column(page, 2)).to_have_text(["012", "011", "010"])
    page.reload()
    expect(column(page, 2)).to_have_text(["012", "011", "010"])

    visit(page, dev.url, "partiql")
    labelled(page, "Statement").fill(f'SELECT * FROM "{name}"')
    press(page, "Run")
    expect(summary).to_contain_text("1–50 of 50+")
    press(page, "Read all")
    expect(summary).to_contain_text("1–50 of 121 ")


def test_an_item_keeps_every_type_through_all_three_views(page, dev):
    name = dev.table([EVERY_TYPE])
    visit(page, dev.url, f"tables/{name}/items")
    open_item(page, HOSTILE)
    screenshot(page, "editor")
    press(dialog(page), "Duplicate")
    expect(dialog(page)).to_contain_text("Create item")
    press(dialog(page), "Create")
    expect(page.get_by_role("alert")).to_contain_text("already has an item with this key")
    labelled(page, "Value of sk").fill("2")
    dialog(page).get_by_role("radio", name="JSON", exact=True).check()
    area = labelled(page, "Item as JSON")
    text = area.input_value()
    assert f'"constructor": {BIG}\n' in text
    area.fill('{\n  "pk": oops}')
    dialog(page).get_by_role("radio", name="Form").click()
    expect(page.get_by_role("alert")).to_contain_text("Line 2, column 9")
    area.fill(text)
    choose(dialog(page), "DynamoDB JSON")
    choose(dialog(page), "Form")
    submit(page, "Create")
    assert dev.items(name) == [EVERY_TYPE, {**EVERY_TYPE, "sk": {"S": "2"}}]

    # The condition of a new key compares every attribute.
    column(page, 1).first.get_by_role("button").click()
    labelled(page, "Value of sk").fill("3")
    submit(page, "Save")
    assert dev.items(name) == [EVERY_TYPE, {**EVERY_TYPE, "sk": {"S": "3"}}]


def test_the_history_of_an_item_puts_a_version_back(page, dev):
    first = {**key("a"), "note": {"S": HOSTILE}}
    name = dev.table([first])
    visit(page, dev.url, f"tables/{name}/items")
    open_item(page, "a")
    choose(dialog(page), "History")
    expect(dialog(page)).to_contain_text("has no point-in-time recovery")

    recovery = {"PointInTimeRecoveryEnabled": True}
    dev.client.update_continuous_backups(TableName=name, PointInTimeRecoverySpecification=recovery)
    wait_for_window(dev.client, name)
    dev.client.put_item(TableName=name, Item={**key("a"), "note": {"S": "ruined"}})
    page.reload()
    choose(dialog(page), "History")
    expect(dialog(page).locator("tbody tr").first).to_contain_text('→ "ruined"')
    press(dialog(page), "Put back")
    expect(dialog(page)).to_have_count(0)
    assert dev.client.get_item(TableName=name, Key=key("a"), ConsistentRead=True)["Item"] == first


def test_saving_does_not_undo_what_others_wrote(page, dev):
    name = dev.table([{**key("a"), "mine": {"N": "1"}, "theirs": {"N": "1"}}])

    def write(attribute, number):
        change = {attribute: {"Value": {"N": number}}}
        dev.client.update_item(TableName=name, Key=key("a"), AttributeUpdates=change)

    visit(page, dev.url, f"tables/{name}/items")
    open_item(page, "a")
    write("theirs", "2")
    labelled(page, "Value of mine").fill("5")
    submit(page, "Save")
    assert dev.items(name) == [{**key("a"), "mine": {"N": "5"}, "theirs": {"N": "2"}}]

    open_item(page, "a")
    write("mine", "6")
    labelled(page, "Value of mine").fill("7")
    press(dialog(page), "Save")
    expect(page.get_by_role("alert")).to_contain_text("Somebody else has changed")
    submit(page, "Cancel")

    open_item(page, "a")
    labelled(page, "Value of pk").fill("b")
    expect(page.get_by_text("You have changed the key")).to_be_visible()
    submit(page, "Save")
    expect(column(page, 1)).to_have_text(["b"])
    assert dev.items(name) == [{**key("b"), "mine": {"N": "6"}, "theirs": {"N": "2"}}]


@pytest.mark.long
def test_large_and_binary_values_stay_usable(page, dev):
    large = {**key("a"), "text": {"S": "x" * 200_000}, "list": {"L": [{"N": str(number)} for number in range(20_000)]}}
    name = dev.table([{**large, "blob": {"B": gzip.compress(HOSTILE.encode())}}])
    visit(page, dev.url, f"tables/{name}/items")
    open_item(page, "a")
    assert len(page.locator(".results tbody").text_content()) < 1000
    press(dialog(page), "Show 20,000 values")
    assert dialog(page).locator("input").count() < 100
    press(dialog(page), "View")
    expect(dialog(page).locator("pre")).to_have_text(HOSTILE)
    press(dialog(page), "Close")

    def upload(content):
        labelled(page, "File for blob").set_input_files({"name": "a", "mimeType": "image/png", "buffer": content})

    upload(bytes(500_000))
    expect(page.get_by_role("alert")).to_contain_text("the item limit is 400 KiB")
    content = bytes(range(256)) * 200
    upload(content)
    expect(dialog(page)).to_contain_text("50 KiB")
    with page.expect_download() as download:
        press(dialog(page), "Download")
    assert download.value.path().read_bytes() == content
    submit(page, "Save")
    assert dev.items(name) == [{**large, "blob": {"B": content}}]


@pytest.mark.long
def test_several_items_are_changed_and_deleted_at_once(page, dev):
    name = dev.table([key("a", sort) for sort in "1234"])
    visit(page, dev.url, f"tables/{name}/items")
    labelled(page, "Select row 1").click()
    labelled(page, "Select row 3").click(modifiers=["Shift"])
    press(page, "Set attribute")
    labelled(dialog(page), "Attribute").fill("a.b")
    labelled(dialog(page), "Type").select_option("N")
    labelled(dialog(page), "Value").fill(BIG)
    press(dialog(page), "Apply")
    expect(column(page, 3)).to_have_text([BIG, BIG, BIG, ""])

    labelled(page, "Select all on this page").check()
    labelled(page, "Find in results").fill(BIG)
    press(page, "Delete")
    press(dialog(page), "Delete")
    expect(page.get_by_text("None of the items that were read")).to_be_visible()
    assert dev.items(name) == [key("a", "4")]


def test_exports_are_read_by_the_page_and_by_stator(page, dev, tmp_path):
    source, by_page, by_stator = dev.table([EVERY_TYPE]), dev.table(), dev.table()
    visit(page, dev.url, f"tables/{source}/items")
    expect(column(page, 1)).to_have_count(1)
    typed = export(page, "DynamoDB JSON", tmp_path)
    stator = [os.environ["STATOR_CLI"], "--endpoint", dev.url, "--region", "us-east-1"]
    shell(shlex.join([*stator, "import", str(typed), "--table", by_stator]))
    assert dev.items(by_stator) == [EVERY_TYPE]
    theirs = tmp_path / "theirs.csv"
    shell(shlex.join([*stator, "export", "--table", source, "--format", "spreadsheet", "--out", str(theirs)]))
    assert export(page, "CSV for spreadsheets", tmp_path).read_bytes() == theirs.read_bytes()

    visit(page, dev.url, f"tables/{by_page}/items")
    expect(page.get_by_text("This table has no items yet")).to_be_visible()
    press(page, "Import")
    labelled(page, "File").set_input_files(typed)
    expect(dialog(page)).to_contain_text("DynamoDB JSON: 1 item to import.")
    press(dialog(page), "Import")
    expect(column(page, 1)).to_have_text([HOSTILE])
    assert dev.items(by_page) == [EVERY_TYPE]


def test_a_file_from_excel_is_imported_and_its_bad_rows_are_named(page, dev):
    name = dev.table([{**key("0"), "city": {"S": "old"}}])
    rows = [f"{number};1;Köln;{number}.5" for number in range(40)]
    text = "\r\n".join(["Orders;;;", "", "pk;sk;city;total", *rows, "x;1;Bonn;1,5", f"{'y' * 3000};1;Ulm;1"])

    def start():
        press(page, "Import")
        labelled(page, "File").set_input_files(
            {"name": "a.csv", "mimeType": "text/csv", "buffer": text.encode("utf-16")}
        )
        labelled(dialog(page), "total").select_option("N")
        expect(dialog(page).get_by_role("row", name="has a comma")).to_contain_text("44")

    visit(page, dev.url, f"tables/{name}/items")
    start()
    screenshot(page, "import")
    press(dialog(page), "Import")
    expect(dialog(page)).to_contain_text("Imported 39 items.")
    expect(dialog(page)).to_contain_text("Kept 1 item")
    assert dev.items(name)[0]["city"] == {"S": "old"}
    submit(page, "Close")

    start()
    choose(dialog(page), "Replace it")
    press(dialog(page), "Import")
    expect(dialog(page)).to_contain_text("Imported 40 items.")
    expect(dialog(page).locator("tbody td:first-child")).to_have_text(["44", "45"])
    assert dev.items(name)[0] == {**key("0"), "city": {"S": "Köln"}, "total": {"N": "0.5"}}


def test_partiql_runs_statements_and_remembers_them(page, dev):
    name = dev.table()
    visit(page, dev.url, "partiql")
    editor = labelled(page, "Statement")
    insert = f"INSERT INTO \"{name}\" VALUE {{'pk': 'a;b', 'sk': '1', 'n': ?}}"
    script = f'{insert}; -- and now?\nSELECT * FROM "{name}"'
    editor.fill(script)
    labelled(page, "Parameters").fill(f"[{BIG}]")
    editor.press("Control+Enter")
    expect(column(page, 3)).to_have_text([BIG])
    press(page, "Run")
    expect(page.get_by_role("alert")).to_contain_text("DuplicateItem")
    expect(page.get_by_text("1 statement after it did not run.")).to_be_visible()

    editor.fill(f"{insert.replace('a;b', 'c').replace('?', '1')}; {insert}")
    labelled(page, "As one transaction").check()
    press(page, "Run")
    expect(page.get_by_role("alert")).to_contain_text("TransactionCanceledException")
    assert len(dev.items(name)) == 1

    page.reload()
    page.get_by_role("region", name="History").get_by_role("button", name="and now?").click()
    expect(editor).to_have_value(script)


def test_an_item_is_created_changed_and_deleted_by_keyboard(page, dev):
    name = dev.table()
    keyboard = page.keyboard

    def tab_to(target):
        expect(target).to_be_visible()
        for _ in range(60):
            if target.evaluate("element => element === document.activeElement"):
                return
            keyboard.press("Tab")
        raise AssertionError(f"Tab does not reach {target}")

    def enter(scope, button):
        tab_to(scope.get_by_role("button", name=button, exact=True))
        keyboard.press("Enter")

    visit(page, dev.url, "cluster")
    expect(page.get_by_role("link", name=name)).to_be_visible()
    keyboard.type(f"/{name}\n")
    enter(page, "Create item")
    for stroke in ["a", "Tab", "1", "Tab", "Enter", "n", "Tab", "N", "Tab", "7", "Enter"]:
        keyboard.press(stroke)
    until(page, lambda: dev.items(name) == [{**key("a"), "n": {"N": "7"}}])
    expect(page.locator("dialog")).to_have_count(0)

    enter(page, "a")
    tab_to(labelled(page, "Value of n"))
    keyboard.type("8")
    keyboard.press("Control+Enter")
    expect(column(page, 3)).to_have_text(["8"])
    expect(page.get_by_role("button", name="a", exact=True)).to_be_focused()
    keyboard.press("Enter")
    enter(dialog(page), "Delete")
    enter(page.get_by_role("dialog", name="Delete 1 item?"), "Delete")
    until(page, lambda: dev.items(name) == [])


def test_an_item_has_an_address_and_keeps_its_line_endings(page: Page, dev: "Dev") -> None:
    name = dev.table([{**key(HOSTILE), "text": {"S": "a\r\nb\rc\nd"}}])
    visit(page, dev.url, f"tables/{name}/items")
    table_url = page.url
    open_item(page, HOSTILE)
    labelled(page, "Value of text").press("Control+End")
    page.keyboard.type("!")
    item_url = page.url
    submit(page, "Save")
    assert dev.items(name)[0]["text"] == {"S": "a\r\nb\rc\nd!"}
    expect(page).to_have_url(table_url)
    page.goto(item_url)
    expect(labelled(page, "Value of pk")).to_have_value(HOSTILE)


@pytest.mark.long
def test_the_grid_shows_loading_index_keys_and_trees_and_is_emptied(page: Page, dev: "Dev") -> None:
    index = {
        "IndexName": "by-zip",
        "KeySchema": [{"AttributeName": "zip", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"},
    }
    nested = {"M": {HOSTILE: {"L": [{"N": str(number)} for number in range(60)]}}}
    extra = [{"AttributeName": "zip", "AttributeType": "S"}]
    name = dev.table([{**key("a"), "zip": {"S": "z"}, "map": nested}], extra=extra, GlobalSecondaryIndexes=[index])
    until(page, lambda: dev.client.scan(TableName=name, IndexName="by-zip")["Items"])
    visit(page, dev.url, f"tables/{name}/items")
    expect(column(page, 1)).to_have_text(["a"])
    choose(page, "Query")
    labelled(page, "Table or index").select_option("by-zip")
    labelled(page, "Partition key value").fill("z")
    held: list[Route] = []
    page.route(
        f"{dev.url}/",
        lambda route: (
            held.append(route) if route.request.headers["x-amz-target"].endswith(".Query") else route.fallback()
        ),
    )
    press(page, "Run")
    expect(page.get_by_text("Reading items…")).to_be_visible()
    screenshot(page, "loading")
    until(page, lambda: held)
    held[0].fallback()
    expect(page.locator(".results th bdi")).to_have_text(["zip", "pk", "sk", "map"])
    page.unroute_all()

    tree = column(page, 4)
    tree.locator("summary").click()
    tree.get_by_text(HOSTILE, exact=True).click()
    expect(tree.locator(".is-N")).to_have_count(50)
    press(tree, "Show more of 10")
    expect(tree.locator(".is-N")).to_have_count(60)

    page.get_by_role("link", name="Settings").click()
    press(page, "Delete all items")
    dialog(page).get_by_role("textbox").fill(name)
    press(dialog(page), "Delete all items")
    until(page, lambda: dev.items(name) == [])


def test_a_late_failure_of_a_script_is_on_screen(page: Page, dev: "Dev") -> None:
    name = dev.table([key(str(number)) for number in range(20)])
    insert = f"INSERT INTO \"{name}\" VALUE {{'pk': 'a', 'sk': '1'}}"
    visit(page, dev.url, "partiql")
    labelled(page, "Statement").fill(f'{insert};\nSELECT * FROM "{name}";\n{insert}')
    press(page, "Run")
    expect(page.get_by_role("alert")).to_be_in_viewport()
    expect(page.get_by_text("Statement 3 of 3 failed.")).to_be_in_viewport()
    expect(page.locator("main .good")).to_have_count(0)
    screenshot(page, "script")


@pytest.mark.long
def test_partiql_and_json_are_highlighted_and_completed(page: Page, dev: "Dev") -> None:
    name = dev.table([{**key("a"), "city": {"S": "Ulm"}}])

    def suggest(typed: str, label: str) -> None:
        page.keyboard.type(typed)
        expect(page.get_by_role("listbox").get_by_role("option", selected=True)).to_contain_text(label)

    visit(page, dev.url, "partiql")
    expect(page.get_by_role("link", name=name)).to_be_visible()
    for typed, label in [("se", "SELECT"), (f' * FROM "{name[:-1]}', name), (" WHERE p", "pk")]:
        suggest(typed, label)
        page.keyboard.press("Tab")
    page.keyboard.type("='a'")
    expect(labelled(page, "Statement")).to_have_value(f'SELECT * FROM "{name}" WHERE "pk"=\'a\'')
    expect(page.locator(".token-keyword")).to_have_text(["SELECT", "FROM", "WHERE"])
    press(page, "Run")

    open_item(page, "a")
    choose(dialog(page), "JSON")
    labelled(page, "Item as JSON").fill('{"pk": "a", "sk": "1", ')
    suggest('"c', "city")
    page.keyboard.press("Escape")
    suggest("i", "city")
    page.get_by_role("option", name="city").click()
    page.keyboard.type("7}")
    expect(dialog(page).locator(".token-number")).to_have_text("7")
    submit(page, "Save")
    assert dev.items(name) == [{**key("a"), "city": {"N": "7"}}]
