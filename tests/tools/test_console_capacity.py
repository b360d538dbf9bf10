"""Auto scaling, hot keys and usage in the console, through `stator console`."""

import os
import re
import shlex
from pathlib import Path
from typing import Any

import pytest
from access_support import Caller, Json, allow, strings
from conftest import conformance
from console_support import (
    HOSTILE,
    code,
    dialog,
    labelled,
    new_name,
    press,
    screenshot,
    shell,
    sign_in_as,
    submit,
    visit,
)
from playwright.sync_api import Locator, Page, expect
from tls_only import TlsNode

pytestmark = pytest.mark.extended

pytest_plugins = ["console_fixtures", "tls_only"]

UNITS = {"ReadCapacityUnits": 5, "WriteCapacityUnits": 5}
INDEX = {
    "IndexName": "by-owner",
    "KeySchema": [{"AttributeName": "owner", "KeyType": "HASH"}],
    "Projection": {"ProjectionType": "ALL"},
}
OWNER = [{"AttributeName": "owner", "AttributeType": "S"}]


def policies(client: Any, resource: str) -> list[Json]:
    return client.describe_scaling_policies(ServiceNamespace="dynamodb", ResourceId=resource)["ScalingPolicies"]


def scaling(client: Any, table: str) -> Json:
    """The minimum, the maximum and the percent of each policy, by the ends of the dimensions' names."""
    resources = [f"table/{table}", f"table/{table}/index/by-owner"]
    targets = client.describe_scalable_targets(ServiceNamespace="dynamodb", ResourceIds=resources)["ScalableTargets"]
    found = {target["ScalableDimension"]: [target["MinCapacity"], target["MaxCapacity"]] for target in targets}
    for resource in resources:
        for policy in policies(client, resource):
            found[policy["ScalableDimension"]].append(policy["TargetTrackingScalingPolicyConfiguration"]["TargetValue"])
    return {re.sub("dynamodb:|CapacityUnits", "", dimension): numbers for dimension, numbers in found.items()}


def set_scaling(scope: Page | Locator, direction: str, *numbers: int) -> None:
    labelled(scope, f"Auto scaling of {direction}s").first.check()
    labels = [f"Minimum {direction} units", f"Maximum {direction} units", f"Target {direction} percent"]
    for label, number in zip(labels, numbers, strict=True):
        labelled(scope, label).first.fill(str(number))


def test_the_forms_set_change_and_end_auto_scaling(page: Page, tls_node: TlsNode, relay: str) -> None:
    name, client = new_name(), tls_node.client("application-autoscaling")
    visit(page, relay, "create")
    sign_in_as(page, tls_node.root)
    labelled(page, "Table name").fill(name)
    labelled(page, "Partition key").fill("pk")
    page.get_by_role("radio", name="Provisioned").check()
    set_scaling(page, "read", 5, 4, 60)
    press(page, "Add index")
    index = page.get_by_role("group", name="Index 1")
    labelled(index, "Partition key").fill("owner")
    set_scaling(index, "write", 2, 20, 50)
    press(page, "Create table")
    expect(page.get_by_role("alert")).to_contain_text("at least the minimum")
    expect(labelled(page, "Maximum read units")).to_be_focused()
    page.keyboard.press("End")
    page.keyboard.type("0")
    screenshot(page, "create-scaling")
    page.keyboard.press("Enter")
    expect(page.get_by_text("This table has no items yet")).to_be_visible()
    assert scaling(client, name) == {"table:Read": [5, 40, 60], "index:Write": [2, 20, 50]}

    # Another tool's policy keeps its name and its cooldown.
    writes = {"ServiceNamespace": "dynamodb", "ResourceId": f"table/{name}"}
    writes["ScalableDimension"] = "dynamodb:table:WriteCapacityUnits"
    client.register_scalable_target(**writes, MinCapacity=1, MaxCapacity=9)
    metric = {"PredefinedMetricType": "DynamoDBWriteCapacityUtilization"}
    tracking = {"TargetValue": 80, "PredefinedMetricSpecification": metric, "ScaleInCooldown": 600}
    client.put_scaling_policy(
        **writes,
        PolicyName="theirs",
        PolicyType="TargetTrackingScaling",
        TargetTrackingScalingPolicyConfiguration=tracking,
    )
    page.get_by_role("link", name="Settings").click()
    shown = page.locator("dt:text('Auto scaling') + dd")
    expect(shown).to_contain_text("1 to 9 write units, target 80%by-owner: 2 to 20 write units, target 50%")
    screenshot(page, "settings-scaling")
    press(page, "Change Auto scaling")
    labelled(dialog(page), "Auto scaling of reads").first.uncheck()
    set_scaling(dialog(page), "write", 1, 90, 30)
    screenshot(page, "change-scaling")
    submit(page, "Save")
    assert scaling(client, name) == {"table:Write": [1, 90, 30], "index:Write": [2, 20, 50]}
    (kept,) = policies(client, f"table/{name}")
    assert (kept["PolicyName"], kept["TargetTrackingScalingPolicyConfiguration"]["ScaleInCooldown"]) == ("theirs", 600)

    expect(shown).to_contain_text("1 to 90")
    press(page, "Change Capacity")
    dialog(page).get_by_role("radio", name="On-demand").check()
    submit(page, "Save")
    expect(shown).to_have_count(0)
    assert scaling(client, name) == {}


@pytest.mark.long
def test_the_command_and_the_manifest_scale_as_the_form_says(page: Page, node: str, tmp_path: Path) -> None:
    name = new_name()
    visit(page, node, "create")
    labelled(page, "Partition key").fill("pk")
    page.get_by_role("radio", name="Provisioned").check()
    set_scaling(page, "read", 3, 30, 45)
    press(page, "Add index")
    index = page.get_by_role("group", name="Index 1")
    labelled(index, "Partition key").fill("owner")
    set_scaling(index, "write", 2, 20, 50)
    labelled(page, "Table name").fill(name)
    manifest = tmp_path / "table.yaml"
    manifest.write_text(code(page, "Manifest"))
    shell(shlex.join([os.environ["STATOR_OPERATOR"], "apply", "-f", str(manifest), "--endpoint", node]))
    client = Caller(node).client("application-autoscaling")
    assert scaling(client, name) == {"table:Read": [3, 30, 45], "index:Write": [2, 20, 50]}

    visit(page, node, f"tables/{name}/settings")
    press(page, "Change Auto scaling")
    assert code(dialog(page), "AWS CLI") == "Nothing has been changed."
    set_scaling(dialog(page), "read", 4, 30, 55)
    assert code(dialog(page), "Manifest").startswith("apiVersion")
    shell(code(dialog(page), "AWS CLI"))
    assert scaling(client, name) == {"table:Read": [4, 30, 55], "index:Write": [2, 20, 50]}


def test_hot_keys_and_usage_are_shown(page: Page, tls_node: TlsNode, relay: str) -> None:
    client = tls_node.client("dynamodb")
    name = conformance.create_table(client, sort_key="S", extra=OWNER, GlobalSecondaryIndexes=[INDEX])
    visit(page, relay, f"tables/{name}/hot-keys")
    sign_in_as(page, tls_node.root)

    def switch(action: str) -> None:
        page.get_by_role("button", name=action).press("Enter")
        dialog(page).get_by_role("button", name=action).press("Enter")
        expect(page.locator("dialog")).to_have_count(0)

    def use() -> None:
        for partition in (HOSTILE, HOSTILE, HOSTILE, "quiet"):
            client.put_item(TableName=name, Item=strings(pk=partition, sk="1", owner="ann"))
            client.query(
                TableName=name,
                IndexName="by-owner",
                KeyConditions={"owner": {"ComparisonOperator": "EQ", "AttributeValueList": [{"S": "ann"}]}},
            )

    def keys(title: str) -> Locator:
        return page.get_by_role("region", name=title).locator("bdi")

    expect(page.get_by_text("Contributor insights are off")).to_be_visible()
    switch("Turn on")
    expect(page.get_by_role("button", name="Turn off")).to_be_focused()
    use()
    page.get_by_role("radio", name="15 min").check()
    expect(keys("Most used partition keys")).to_have_text([HOSTILE, "quiet"])
    expect(keys("Most used keys")).to_have_text([HOSTILE, "1", "quiet", "1"])
    expect(page.get_by_role("region", name="Most throttled partition keys")).to_contain_text("None")
    screenshot(page, "hot-keys")

    labelled(page, "Keys of").select_option("by-owner")
    expect(page.locator(".empty")).to_contain_text("Contributor insights are off")
    switch("Turn on")
    use()
    page.get_by_role("radio", name="5 min", exact=True).check()
    expect(keys("Most used partition keys")).to_have_text(["ann"])
    switch("Turn off")
    expect(page.locator(".empty")).to_contain_text("Contributor insights are off")
    assert client.describe_contributor_insights(TableName=name)["ContributorInsightsStatus"] == "ENABLED"

    page.get_by_role("link", name="Usage").click()
    totals = page.get_by_role("row", name="Total").get_by_role("cell")
    expect(totals.nth(2)).to_have_text(re.compile(r"^[1-9]"))
    screenshot(page, "usage")


@pytest.mark.long
def test_a_reader_sees_usage_but_no_keys_and_repeats_no_refused_call(page: Page, tls_node: TlsNode, relay: str) -> None:
    name, arn = tls_node.table()
    page.clock.install()
    visit(page, relay, f"tables/{name}/usage")
    sign_in_as(page, tls_node.session(allow(["dynamodb:DescribeTable", "dynamodb:DescribeContributorInsights"], arn)))
    expect(page.get_by_role("row", name="Total")).to_be_visible()
    page.get_by_role("link", name="Hot keys").click()
    expect(page.get_by_role("alert")).to_contain_text("dynamodb:Query")
    expect(page.get_by_role("alert").get_by_role("button", name="Why?")).to_be_visible()

    page.evaluate("() => { const real = fetch; window.calls = 0; fetch = (...all) => (calls++, real(...all)); }")
    page.clock.fast_forward("05:00")
    assert page.evaluate("calls") == 0


@pytest.mark.long
def test_auto_scaling_that_a_reader_may_not_see_is_not_called_off(page: Page, tls_node: TlsNode, relay: str) -> None:
    name = conformance.create_table(tls_node.client("dynamodb"), BillingMode="PROVISIONED", ProvisionedThroughput=UNITS)
    visit(page, relay, f"tables/{name}/settings")
    sign_in_as(page, tls_node.session(allow("dynamodb:DescribeTable")))
    expect(page.locator("dt:text('Auto scaling') + dd")).to_contain_text("No access")
    assert "auto scaling" in code(page, "Manifest").splitlines()[0]
    press(page, "Change Capacity")
    expect(dialog(page)).to_contain_text("Auto scaling is unknown")
    expect(dialog(page).get_by_role("checkbox")).to_have_count(0)
