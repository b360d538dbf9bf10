"""The console's pages about tables, in Chromium, on `storage-node dev`."""

import os
import re
import shlex
import time
from pathlib import Path
from typing import TYPE_CHECKING

import boto3
import pytest
from cli_support import Stator
from console_support import (
    HOSTILE,
    code,
    column,
    dialog,
    key,
    labelled,
    new_name,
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


def state(client, name):
    """What a user can set, without what differs between two tables that are set alike."""
    table = client.describe_table(TableName=name)["Table"]

    def part(found):
        units = found.get("ProvisionedThroughput", {})
        limits = {limit: most for limit, most in found.get("OnDemandThroughput", {}).items() if most > 0}
        capacity = (units.get("ReadCapacityUnits", 0), units.get("WriteCapacityUnits", 0), limits)
        return [key["AttributeName"] for key in found["KeySchema"]], found.get("Projection"), capacity

    recovery = client.describe_continuous_backups(TableName=name)["ContinuousBackupsDescription"]
    expiry = client.describe_time_to_live(TableName=name)["TimeToLiveDescription"]
    return {
        "table": part(table),
        "types": {found["AttributeName"]: found["AttributeType"] for found in table["AttributeDefinitions"]},
        "global": {index["IndexName"]: part(index) for index in table.get("GlobalSecondaryIndexes", [])},
        "local": {index["IndexName"]: part(index) for index in table.get("LocalSecondaryIndexes", [])},
        "stream": table.get("StreamSpecification", {}).get("StreamViewType"),
        "protected": table.get("DeletionProtectionEnabled", False),
        "ttl": expiry.get("AttributeName") if expiry["TimeToLiveStatus"] == "ENABLED" else None,
        "recovery": recovery["PointInTimeRecoveryDescription"].get("RecoveryPeriodInDays"),
        "tags": {
            tag["Key"]: tag["Value"] for tag in client.list_tags_of_resource(ResourceArn=table["TableArn"])["Tags"]
        },
    }


def apply(dev, manifest, folder):
    (folder / "table.yaml").write_text(manifest)
    shell(shlex.join([os.environ["STATOR_OPERATOR"], "apply", "-f", str(folder / "table.yaml"), "--endpoint", dev.url]))


def test_the_form_the_manifest_and_the_command_make_the_same_table(page, dev, tmp_path):
    by_form, by_manifest, by_command = new_name(), new_name(), f"-{new_name()}"
    visit(page, dev.url, "create")
    press(page, "Create table")
    expect(page.get_by_role("alert")).to_have_text("The table needs a name.")

    labelled(page, "Partition key").fill(HOSTILE)
    labelled(page, "Sort key").fill("no")
    labelled(page, "Type of sort key").select_option("N")
    page.get_by_role("radio", name="Provisioned").check()
    labelled(page, "Read units").fill("7")
    press(page, "Add index")
    first = page.get_by_role("group", name="Index 1")
    expect(first.get_by_role("radio", name="Global")).to_be_checked()
    labelled(first, "Partition key").fill("owner")
    labelled(first, "Projection").select_option("INCLUDE")
    labelled(first, "Included attributes").fill("1e3, größe")
    press(page, "Add index")
    second = page.get_by_role("group", name="Index 2")
    second.get_by_role("radio", name="Local").check()
    labelled(second, "Sort key").fill("due")
    labelled(page, "Stream").select_option("NEW_IMAGE")
    labelled(page, "TTL attribute").fill("expires")
    labelled(page, "Days of point-in-time recovery").fill("7")
    labelled(page, "Deletion protection").check()
    press(page, "Add tag")
    labelled(page, "Key of tag 1").fill("team")
    labelled(page, "Value of tag 1").fill("007")

    labelled(page, "Table name").fill(by_manifest)
    apply(dev, code(page, "Manifest"), tmp_path)
    labelled(page, "Table name").fill(by_command)
    shell(code(page, "AWS CLI"))
    labelled(page, "Table name").fill(by_form)
    screenshot(page, "create-table")
    press(page, "Create table")
    expect(page.get_by_text("This table has no items yet")).to_be_visible()

    include = {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["1e3", "größe"]}
    expected = {
        "table": ([HOSTILE, "no"], None, (7, 5, {})),
        "types": {HOSTILE: "S", "no": "N", "owner": "S", "due": "S"},
        "global": {"by-owner": (["owner"], include, (5, 5, {}))},
        "local": {"by-due": ([HOSTILE, "due"], {"ProjectionType": "ALL"}, (0, 0, {}))},
        "stream": "NEW_IMAGE",
        "protected": True,
        "ttl": "expires",
        "recovery": 7,
        "tags": {"team": "007"},
    }
    for name in (by_form, by_manifest, by_command):
        assert state(dev.client, name) == expected, name

    page.get_by_role("link", name="Settings").click()
    copy = new_name()
    apply(dev, code(page, "Manifest").replace(f"tableName: {by_form}", f"tableName: {copy}"), tmp_path)
    assert state(dev.client, copy) == expected


def test_each_change_does_what_its_manifest_does(page, dev, tmp_path):
    name, twin = dev.table(), dev.table()

    def change(opener, edit, action="Save"):
        press(page, opener)
        edit(dialog(page))
        apply(dev, code(dialog(page), "Manifest").replace(name, twin), tmp_path)
        submit(page, action)
        assert state(dev.client, name) == state(dev.client, twin), opener
        return state(dev.client, name)

    def fill(label, text):
        return lambda form: labelled(form, label).fill(text)

    def choose(label, value):
        return lambda form: labelled(form, label).select_option(value)

    def tag(form):
        press(form, "Add tag")
        labelled(form, "Key of tag 1").fill("a b")

    visit(page, dev.url, f"tables/{name}/indexes")
    assert list(change("Create index", fill("Partition key", "owner"), "Create index")["global"]) == ["by-owner"]
    expect(page.get_by_role("row", name="by-owner")).to_contain_text("Active")

    page.get_by_role("link", name="Settings").click()
    limited = change("Change Capacity", lambda form: labelled(form, "Maximum read units").first.fill("9"))
    assert limited["table"][2] == (0, 0, {"MaxReadRequestUnits": 9})
    unlimited = change("Change Capacity", lambda form: labelled(form, "Maximum read units").first.fill(""))
    assert unlimited["table"][2] == (0, 0, {})
    provisioned = change("Change Capacity", lambda form: form.get_by_role("radio", name="Provisioned").check())
    assert provisioned["global"]["by-owner"][2] == (5, 5, {})
    assert change("Change Stream", choose("Stream", "KEYS_ONLY"))["stream"] == "KEYS_ONLY"
    assert change("Change Stream", choose("Stream", "OLD_IMAGE"))["stream"] == "OLD_IMAGE"
    assert change("Change Stream", choose("Stream", ""))["stream"] is None
    assert change("Change Time to live", fill("TTL attribute", "until"))["ttl"] == "until"
    assert change("Change Time to live", fill("TTL attribute", ""))["ttl"] is None
    assert change("Change Tags", tag)["tags"] == {"a b": ""}
    assert change("Change Tags", lambda form: press(form, "Remove tag 1"))["tags"] == {}

    page.get_by_role("link", name="Indexes").click()
    press(page, "Delete by-owner")
    labelled(dialog(page), "Type by-owner to confirm").fill("by-owner")
    shell(code(dialog(page), "AWS CLI").replace(name, twin))
    submit(page, "Delete index")
    expect(page.get_by_text("No indexes")).to_be_visible()
    until(page, lambda: state(dev.client, twin)["global"] == {})


def test_deleting_takes_the_name_and_no_protection(page, dev):
    name = dev.table([key(str(number)) for number in range(60)], DeletionProtectionEnabled=True)
    visit(page, dev.url, f"tables/{name}/settings")
    press(page, "Count now")
    press(dialog(page), "Count")
    expect(dialog(page)).to_contain_text("Counted 60 items.")
    submit(page, "Close")
    press(page, "Delete table")
    expect(dialog(page)).to_contain_text("Turn it off first")
    submit(page, "Close")
    press(page, "Change Deletion protection")
    dialog(page).get_by_role("checkbox").uncheck()
    submit(page, "Save")
    expect(page.locator("dt:text('Deletion protection') + dd")).to_contain_text("Off")

    press(page, "Delete all items")
    press(dialog(page), "Delete all items")
    expect(page.get_by_role("alert")).to_have_text(f"Type {name} to confirm.")
    assert len(dev.items(name)) == 60
    dialog(page).get_by_role("textbox").fill(name)
    press(dialog(page), "Delete all items")
    until(page, lambda: dev.items(name) == [])
    expect(page.locator("dialog")).to_have_count(0)

    press(page, "Delete table")
    dialog(page).get_by_role("textbox").fill(name)
    submit(page, "Delete table")
    expect(page.get_by_role("heading", name="Tables")).to_be_visible()
    until(page, lambda: name not in dev.client.list_tables()["TableNames"])
    visit(page, dev.url, f"tables/{name}/items")
    expect(page.get_by_text("There is no such table")).to_be_visible()


def test_a_table_comes_back_from_a_backup_and_from_a_moment(page, dev):
    name = dev.table([key("first")])
    visit(page, dev.url, f"tables/{name}/backups")
    press(page, "Turn on")
    submit(page, "Save")
    press(page, "Create backup")
    labelled(page, "Backup name").fill("before")
    submit(page, "Create backup")
    expect(page.get_by_role("row", name="before")).to_contain_text("Available")

    def can_restore():
        found = dev.client.describe_continuous_backups(TableName=name)["ContinuousBackupsDescription"]
        recovery = found["PointInTimeRecoveryDescription"]
        # It appears when the first copy is complete.
        is_copied = "LatestRestorableDateTime" in recovery
        return is_copied and recovery["EarliestRestorableDateTime"].timestamp() + 1 < time.time()

    until(page, can_restore)
    dev.client.put_item(TableName=name, Item=key("second"))
    press(page, "Restore to a point in time")
    page.get_by_role("radio", name="Choose a time").check()
    labelled(page, "Time").fill("2020-01-01T05:30:07")
    # The browser is in India.
    assert "--restore-date-time 1577836807 " in code(dialog(page), "AWS CLI")
    press(dialog(page), "Restore")
    expect(page.get_by_role("alert")).to_contain_text("InvalidRestoreTimeException")
    page.get_by_role("radio", name="Latest moment").check()
    labelled(page, "Name of the new table").fill(f"{name}-latest")
    submit(page, "Restore")
    expect(page.get_by_role("heading", name=f"{name}-latest")).to_be_visible()
    expect(column(page, 1).filter(has_text="first")).to_be_visible()

    page.get_by_role("navigation", name="Pages").get_by_role("link", name="Backups").click()
    press(page.get_by_role("row", name=name), "Restore")
    submit(page, "Restore")
    expect(page.get_by_role("heading", name=f"{name}-restored")).to_be_visible()
    expect(column(page, 1)).to_have_text(["first"])

    visit(page, dev.url, f"tables/{name}/backups")
    press(page, "Delete")
    submit(page, "Delete backup")
    expect(page.get_by_text("No backups")).to_be_visible()


@pytest.mark.long
def test_each_region_of_dev_has_its_own_tables(page, dev):
    name = dev.table()
    visit(page, dev.url, "tables")
    expect(page.get_by_role("row", name=name)).to_contain_text("Active")
    press(page, "us-east-1")
    labelled(page, "Region").fill("eu-west-1")
    submit(page, "Switch")
    expect(page.get_by_text("No tables yet")).to_be_visible()
    screenshot(page, "no-tables")


def test_an_error_stands_at_its_field_until_that_is_corrected(page: Page, dev: "Dev") -> None:
    visit(page, dev.url, "create")
    for label, message, correction in [
        ("Table name", "needs a name", dev.table()),
        ("Partition key", "needs a partition key", "id"),
        ("Table name", "already exists", new_name()),
    ]:
        press(page, "Create table")
        expect(page.get_by_role("region", name="Name and key").get_by_role("alert")).to_contain_text(message)
        expect(labelled(page, label)).to_be_focused()
        screenshot(page, f"error-{label}")
        labelled(page, label).fill(correction)
        expect(page.get_by_role("alert")).to_have_count(0)


@pytest.mark.long
def test_a_table_goes_to_a_bucket_and_imports_show_their_progress(page: Page, dev: "Dev") -> None:
    name, imported = dev.table([key("a"), key("b")]), new_name()
    (dev.buckets / "files/in").mkdir(parents=True)
    (dev.buckets / "files/in/a.csv").write_text("pk,city\na,Ulm\n,Bonn\n")
    recovery = {"PointInTimeRecoveryEnabled": True}
    dev.client.update_continuous_backups(TableName=name, PointInTimeRecoverySpecification=recovery)

    def still_running(route: Route) -> None:
        if not route.request.headers["x-amz-target"].endswith(".DescribeImport"):
            route.fallback()
            return
        job = route.fetch().json()["ImportTableDescription"]
        job |= {"ImportStatus": "IN_PROGRESS", "EndTime": None, "ImportedItemCount": 1234}
        route.fulfill(json={"ImportTableDescription": job})

    page.route(f"{dev.url}/", still_running)
    visit(page, dev.url, "transfers")
    press(page, "Import from a bucket")
    labelled(page, "Bucket").fill("files")
    labelled(page, "Prefix").fill("in/")
    labelled(page, "Format").select_option("CSV")
    labelled(page, "Name of the new table").fill(imported)
    labelled(page, "Partition key").fill("pk")
    screenshot(page, "bucket-import")
    submit(page, "Import")
    row = page.get_by_role("row", name=imported)
    expect(row).to_contain_text("In progress")
    expect(row).to_contain_text("1,234")
    page.unroute_all(behavior="wait")

    until(page, lambda: "LatestRestorableDateTime" in str(dev.client.describe_continuous_backups(TableName=name)))
    press(page, "Export to a bucket")
    labelled(page, "Table").select_option(name)
    labelled(page, "Bucket").fill("files")
    labelled(page, "Prefix").fill("out")
    expect(dialog(page)).to_contain_text(f"table/{name}")
    submit(page, "Export")
    expect(page.get_by_role("row", name=name)).to_contain_text("Completed")
    expect(page.get_by_role("row", name=name).get_by_role("cell", name="2", exact=True)).to_be_visible()
    assert list(dev.buckets.glob("files/out/AWSDynamoDB/*/manifest-summary.json"))
    for text in ["Failed", "ItemValidationError", "1 bad", "UTC+05:30"]:
        expect(row).to_contain_text(text)
    press(row, "Details")
    expect(dialog(page)).to_contain_text("The bad rows are listed in file://")
    submit(page, "Close")
    assert dev.items(imported) == [{"pk": {"S": "a"}, "city": {"S": "Ulm"}}]
    screenshot(page, "transfers")


@pytest.mark.long
def test_a_replica_is_added_followed_and_deleted(page: Page, dev: "Dev") -> None:
    name, region = dev.table([key("a")]), "eu-north-1"
    remote = boto3.client(
        "dynamodb", region, endpoint_url=dev.url, aws_access_key_id="local", aws_secret_access_key="local"
    )
    visit(page, dev.url, f"tables/{name}/global")
    expect(page.get_by_text("No replicas")).to_be_visible()
    press(page, "Add replica")
    labelled(dialog(page), "Region").fill(region)
    submit(page, "Add replica")
    cells = page.get_by_role("row", name=region).get_by_role("cell")
    expect(cells).to_have_text([region, "Active", "Active", re.compile(r"\d s$"), re.compile(r"\d s ago$"), "Delete"])
    until(page, lambda: remote.scan(TableName=name)["Items"] == [key("a")])

    page.route("**/v1/replication", lambda route: route.abort())
    expect(page.get_by_text("Lag and last contact are unknown")).to_be_visible()
    expect(cells).to_have_text([region, "Active", "Delete"])

    press(page, f"Delete the replica in {region}")
    press(dialog(page), "Delete replica")
    expect(page.get_by_role("alert")).to_have_text(f"Type {region} to confirm.")
    dialog(page).get_by_role("textbox").fill(region)
    submit(page, "Delete replica")
    expect(page.get_by_text("No replicas")).to_be_visible()
    until(page, lambda: name not in remote.list_tables()["TableNames"])
    assert dev.items(name) == [key("a")]


def test_a_similar_table_has_encryption_vectors_and_keys_of_several_attributes(
    page: Page, dev: "Dev", tmp_path: Path
) -> None:
    name, copy, by_manifest = new_name(), new_name(), new_name()
    flags = "id --vector-index by-text=text,3,hash=shop --encryption managed"
    Stator(f"--endpoint={dev.url}")("create-table", name, *flags.split())
    visit(page, dev.url, f"tables/{name}/indexes")
    press(page, "Create index")
    labelled(dialog(page), "Partition key").fill("tenant")
    labelled(dialog(page), "Sort key").fill("day")
    for part, attribute in (("partition", "region"), ("sort", "n")):
        press(dialog(page), f"Extend {part} key")
        labelled(dialog(page), f"{part.title()} key attribute 2").fill(attribute)
    labelled(dialog(page), "Type of sort key attribute 2").select_option("N")
    press(dialog(page), "Create index")
    expect(page.get_by_role("row", name="by-tenant-day")).to_contain_text(
        re.compile("Active.*tenant.*region.*day.*n N")
    )

    for n in "12":
        item = {"id": n, "tenant": "a", "region": "b", "day": "c"}
        dev.client.put_item(TableName=name, Item={key: {"S": text} for key, text in item.items()} | {"n": {"N": n}})
    page.get_by_role("link", name="by-tenant-day").click()
    page.get_by_role("radio", name="Query").check()
    values = {"Partition key": "a", "Partition key attribute 2": "b", "Sort key": "c", "Sort key attribute 2": "2"}
    for label, value in values.items():
        labelled(page, f"{label} value").fill(value)
    press(page, "Run")
    expect(page.get_by_role("status").filter(has_text="scanned")).to_contain_text("1–1 of 1")

    page.get_by_role("link", name="Settings").click()
    page.get_by_role("link", name="Create similar").click()
    expect(page.get_by_text("It does not copy: items, resource policy")).to_be_visible()
    expect(page.get_by_role("radio", name="Managed key")).to_be_checked()
    labelled(page, "Table name").fill(by_manifest)
    apply(dev, code(page, "Manifest"), tmp_path)
    labelled(page, "Table name").fill(copy)
    screenshot(page, "create-similar")
    press(page, "Create table")
    expect(page.get_by_text("This table has no items yet")).to_be_visible()

    def settings(table: str) -> list[object]:
        found = dev.client.describe_table(TableName=table)["Table"]
        vectors = [(index["Dimensions"], index["SearchSchema"]) for index in found["VectorIndexes"]]
        return [found["GlobalSecondaryIndexes"][0]["KeySchema"], vectors, found["SSEDescription"]["KMSMasterKeyArn"]]

    assert settings(copy) == settings(by_manifest) == settings(name)
    page.get_by_role("link", name="Settings").click()
    press(page, "Change Encryption key")
    dialog(page).get_by_role("radio", name=re.compile("^Master key")).check()
    press(dialog(page), "Save")
    until(page, lambda: "SSEDescription" not in dev.client.describe_table(TableName=copy)["Table"])


def test_the_advice_shows_its_evidence_and_one_copy_is_not_called_replicated(page: Page, dev: "Dev") -> None:
    name = dev.table()
    visit(page, dev.url, f"tables/{name}/advice")
    expect(page.get_by_text("Nothing stands out")).to_be_visible()
    for first in range(0, 500, 25):
        puts = [{"PutRequest": {"Item": key(str(number))}} for number in range(first, first + 25)]
        dev.client.batch_write_item(RequestItems={name: puts})
    for _ in range(40):
        dev.client.scan(TableName=name, FilterExpression="attribute_exists(rare)")
    page.reload()
    expect(page.get_by_role("region", name="Filters discard")).to_contain_text("read 20000 items, and returned 0")
    screenshot(page, "advice")

    visit(page, dev.url, "cluster")
    expect(page.get_by_text("One copy").first).to_be_visible()
    expect(page.get_by_text(re.compile("fully replicated", re.IGNORECASE))).to_have_count(0)
    assert "each with only one copy" in Stator(f"--endpoint={dev.url}")("status").out
