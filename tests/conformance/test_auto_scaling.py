"""Application Auto Scaling on the API port, and DynamoDB's calls for the auto scaling of replicas."""

import os
import time
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta, timezone
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from botocore.client import BaseClient
from conftest import REGION, Refused, client_of, create_table
from harness import DevNode

Json = dict[str, Any]
SERVICE, INDEX, OTHER = "application-autoscaling", "by-shop", "eu-west-1"
UNITS = {"ReadCapacityUnits": 5, "WriteCapacityUnits": 5}


@pytest.fixture(scope="module", autouse=True)
def only_stator(request: pytest.FixtureRequest) -> None:
    if request.config.getoption("--endpoint"):
        pytest.skip("DynamoDB's own endpoint serves no other service")


@pytest.fixture(scope="module")
def scaling(endpoint: str) -> BaseClient:
    return client_of(endpoint, REGION, SERVICE)


@pytest.fixture
def table(client: BaseClient, scaling: BaseClient) -> Iterator[str]:
    name = provisioned_table(client)
    yield name
    client.delete_table(TableName=name)
    ids = [f"table/{name}", f"table/{name}/index/{INDEX}"]
    for target in scaling.describe_scalable_targets(ServiceNamespace="dynamodb", ResourceIds=ids)["ScalableTargets"]:
        scaling.deregister_scalable_target(**{member: target[member] for member in dimension(name)})


@pytest.fixture(scope="module")
def hurried(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A node that measures every second."""
    with DevNode(tmp_path_factory.mktemp("node"), "--auto-scaling-seconds=1", data=None) as node:
        yield node.url


def provisioned_table(client: BaseClient) -> str:
    index = {
        "IndexName": INDEX,
        "KeySchema": [{"AttributeName": "shop", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"},
        "ProvisionedThroughput": UNITS,
    }
    shop = [{"AttributeName": "shop", "AttributeType": "S"}]
    return create_table(
        client, extra=shop, BillingMode="PROVISIONED", ProvisionedThroughput=UNITS, GlobalSecondaryIndexes=[index]
    )


def dimension(table: str, kind: str = "Write", *, of_index: bool = False) -> Json:
    return {
        "ServiceNamespace": "dynamodb",
        "ResourceId": f"table/{table}/index/{INDEX}" if of_index else f"table/{table}",
        "ScalableDimension": f"dynamodb:{'index' if of_index else 'table'}:{kind}CapacityUnits",
    }


def policy(kind: str = "Write", **configuration: float) -> Json:
    metric = {"PredefinedMetricSpecification": {"PredefinedMetricType": f"DynamoDB{kind}CapacityUtilization"}}
    return {
        "PolicyName": "track",
        "PolicyType": "TargetTrackingScaling",
        "TargetTrackingScalingPolicyConfiguration": metric | configuration,
    }


def throughput(client: BaseClient, table: str, *, of_index: bool = False) -> Json:
    described = client.describe_table(TableName=table)["Table"]
    return (described["GlobalSecondaryIndexes"][0] if of_index else described)["ProvisionedThroughput"]


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.05)


def test_a_target_keeps_what_a_call_leaves_out(scaling: BaseClient, table: str) -> None:
    names = dimension(table)
    arn = scaling.register_scalable_target(**names, MinCapacity=1, MaxCapacity=10, Tags={"a": "1"})["ScalableTargetARN"]
    scaling.register_scalable_target(**names, MaxCapacity=20)
    scaling.register_scalable_target(**names, SuspendedState={"DynamicScalingInSuspended": True})
    listed = scaling.describe_scalable_targets(ServiceNamespace="dynamodb", ResourceIds=[names["ResourceId"]])
    [target] = listed["ScalableTargets"]
    assert (names | {"ScalableTargetARN": arn, "MinCapacity": 1, "MaxCapacity": 20}).items() <= target.items()
    assert [name for name, is_set in target["SuspendedState"].items() if is_set] == ["DynamicScalingInSuspended"]
    scaling.tag_resource(ResourceARN=arn, Tags={"b": "2", "c": "3"})
    scaling.untag_resource(ResourceARN=arn, TagKeys=["b"])
    assert scaling.list_tags_for_resource(ResourceARN=arn)["Tags"] == {"a": "1", "c": "3"}


def test_policies_and_actions_are_described_as_they_were_put(scaling: BaseClient, table: str) -> None:
    names, tracking = dimension(table, "Read", of_index=True), policy("Read", TargetValue=62.5, ScaleInCooldown=30)
    action = {
        "ScheduledActionName": "morning",
        "Schedule": "cron(0 8 ? * MON-FRI *)",
        "Timezone": "Europe/Berlin",
        "StartTime": datetime(2100, 1, 1, tzinfo=timezone.utc),
        "ScalableTargetAction": {"MinCapacity": 8},
    }

    def described() -> list[Json]:
        policies = scaling.describe_scaling_policies(**names)["ScalingPolicies"]
        return policies + scaling.describe_scheduled_actions(**names)["ScheduledActions"]

    scaling.register_scalable_target(**names, MinCapacity=1, MaxCapacity=10)
    arn = scaling.put_scaling_policy(**names, **policy("Read", TargetValue=50))["PolicyARN"]
    scaling.put_scaling_policy(**names, **tracking)
    scaling.put_scheduled_action(**names, **action)
    held_policy, held_action = described()
    assert (names | tracking | {"PolicyARN": arn}).items() <= held_policy.items()
    assert (names | action).items() <= held_action.items()
    scaling.delete_scaling_policy(**names, PolicyName="track")
    scaling.delete_scheduled_action(**names, ScheduledActionName="morning")
    assert described() == []
    scaling.put_scaling_policy(**names, **tracking)
    scaling.deregister_scalable_target(**names)
    assert described() == []


def test_refusals_have_the_codes_of_the_service(
    scaling: BaseClient, table: str, hash_table: str, refused: Callable[..., Refused]
) -> None:
    bounds = {"MinCapacity": 1, "MaxCapacity": 2}
    for name, text in (("missing", "does not exist: table/missing"), (hash_table, "PAY_PER_REQUEST")):
        answer = refused(scaling.register_scalable_target, **dimension(name), **bounds)
        assert (answer.status, answer.code, text in answer.message) == (400, "ValidationException", True)
    answer = refused(scaling.delete_scaling_policy, **dimension(table), PolicyName="none")
    assert (answer.code, answer.message) == (
        "ObjectNotFoundException",
        f"No scaling policy found for service namespace: dynamodb, resource ID: table/{table}, "
        "scalable dimension: dynamodb:table:WriteCapacityUnits, policy name: none",
    )
    answer = refused(scaling.describe_scalable_targets, ServiceNamespace="dynamodb", NextToken="never")
    assert answer.code == "InvalidNextTokenException"


@pytest.mark.endpoints("node")
def test_a_scheduled_action_lowers_the_capacity(client: BaseClient, scaling: BaseClient, table: str) -> None:
    names, soon = dimension(table), datetime.now(ZoneInfo("Asia/Tokyo")) + timedelta(seconds=2)
    scaling.register_scalable_target(**names, MinCapacity=1, MaxCapacity=10)
    scaling.put_scheduled_action(
        **names,
        ScheduledActionName="night",
        Schedule=f"at({soon:%Y-%m-%dT%H:%M:%S})",
        Timezone="Asia/Tokyo",
        ScalableTargetAction={"MaxCapacity": 3},
    )
    until(lambda: throughput(client, table)["WriteCapacityUnits"] == 3)
    assert throughput(client, table)["NumberOfDecreasesToday"] == 1
    change, action = scaling.describe_scaling_activities(**names)["ScalingActivities"]
    assert (change["Description"], change["StatusCode"]) == ("Setting write capacity units to 3.", "Successful")
    assert action["Cause"] == "scheduled action name night was triggered"
    assert action["StartTime"] >= soon.replace(microsecond=0)
    scaling.deregister_scalable_target(**names)
    assert scaling.describe_scaling_activities(**names)["ScalingActivities"] == [change, action]


def test_load_scales_a_table_and_its_index_out(hurried: str) -> None:
    client, scaling = client_of(hurried, REGION), client_of(hurried, REGION, SERVICE)
    table = provisioned_table(client)
    for kind in ("Read", "Write"):
        for of_index in (False, True):
            names = dimension(table, kind, of_index=of_index)
            scaling.register_scalable_target(**names, MinCapacity=5, MaxCapacity=30)
            scaling.put_scaling_policy(**names, **policy(kind, TargetValue=50))

    def units_under_load() -> list[int]:
        item = {"pk": {"S": "a"}, "shop": {"S": "a"}, "text": {"S": os.urandom(100_000).hex()}}
        client.put_item(TableName=table, Item=item)
        client.scan(TableName=table, IndexName=INDEX, Select="COUNT")
        both = [throughput(client, table, of_index=of_index) for of_index in (False, True)]
        return [units[member] for units in both for member in UNITS]

    # Nothing reads the table itself.
    until(lambda: units_under_load() == [5, 30, 30, 30])


def test_a_new_replica_inherits_auto_scaling(hurried: str) -> None:
    home = client_of(hurried, "ap-south-1")
    table, scaling = provisioned_table(home), client_of(hurried, "ap-south-1", SERVICE)
    for maximum, kind, of_index in ((20, "Read", False), (30, "Write", False), (40, "Read", True), (50, "Write", True)):
        names = dimension(table, kind, of_index=of_index)
        scaling.register_scalable_target(**names, MinCapacity=5, MaxCapacity=maximum)
        scaling.put_scaling_policy(**names, **policy(kind, TargetValue=maximum + 10))

    def settings(region: str) -> tuple[Json, Json]:
        client = client_of(hurried, region, SERVICE)
        policies = client.describe_scaling_policies(ServiceNamespace="dynamodb")["ScalingPolicies"]
        targets = client.describe_scalable_targets(ServiceNamespace="dynamodb")["ScalableTargets"]
        limits = {it["ScalableDimension"]: (it["MinCapacity"], it["MaxCapacity"]) for it in targets}
        return limits, {it["ScalableDimension"]: it["TargetTrackingScalingPolicyConfiguration"] for it in policies}

    home.update_table(TableName=table, ReplicaUpdates=[{"Create": {"RegionName": "ap-south-2"}}])
    waiter = client_of(hurried, "ap-south-2").get_waiter("table_exists")
    waiter.wait(TableName=table, WaiterConfig={"Delay": 0.05, "MaxAttempts": 1200})
    assert [len(part) for part in settings("ap-south-1")] == [4, 4]
    assert settings("ap-south-2") == settings("ap-south-1")


def test_the_settings_of_a_replica(hurried: str, refused: Callable[..., Refused]) -> None:
    home, away = client_of(hurried, REGION), client_of(hurried, OTHER)
    table = provisioned_table(home)
    home.update_table(TableName=table, ReplicaUpdates=[{"Create": {"RegionName": OTHER}}])
    until(lambda: home.describe_table(TableName=table)["Table"]["Replicas"][0]["ReplicaStatus"] == "ACTIVE")
    tracking = {"PolicyName": "track", "TargetTrackingScalingPolicyConfiguration": {"TargetValue": 70}}
    settings = {"MinimumUnits": 8, "MaximumUnits": 40, "ScalingPolicyUpdate": tracking}
    reads = [{"RegionName": OTHER, "ReplicaProvisionedReadCapacityAutoScalingUpdate": settings}]

    answer = home.update_table_replica_auto_scaling(TableName=table, ProvisionedWriteCapacityAutoScalingUpdate=settings)
    replicas = answer["TableAutoScalingDescription"]["Replicas"]
    assert [replica["RegionName"] for replica in replicas] == [REGION, OTHER]
    for replica in replicas:
        writes = replica["ReplicaProvisionedWriteCapacityAutoScalingSettings"]
        assert (writes["MinimumUnits"], writes["ScalingPolicies"]) == (8, [tracking])
        assert replica["ReplicaProvisionedReadCapacityAutoScalingSettings"]["AutoScalingDisabled"]
    until(lambda: throughput(away, table)["WriteCapacityUnits"] == 8)

    nowhere = [{**reads[0], "RegionName": "sa-east-1"}]
    refusal = refused(home.update_table_replica_auto_scaling, TableName=table, ReplicaUpdates=nowhere)
    assert "no replica in sa-east-1" in refusal.message
    home.update_table_replica_auto_scaling(TableName=table, ReplicaUpdates=reads)
    until(lambda: throughput(away, table)["ReadCapacityUnits"] == 8)
    assert throughput(home, table)["ReadCapacityUnits"] == 5
    there, here = away.describe_table_replica_auto_scaling(TableName=table)["TableAutoScalingDescription"]["Replicas"]
    assert there["ReplicaProvisionedReadCapacityAutoScalingSettings"]["MaximumUnits"] == 40
    assert here["ReplicaProvisionedReadCapacityAutoScalingSettings"]["AutoScalingDisabled"]
    listed = client_of(hurried, OTHER, SERVICE).describe_scalable_targets(ServiceNamespace="dynamodb")
    dimensions = sorted(target["ScalableDimension"] for target in listed["ScalableTargets"])
    assert dimensions == ["dynamodb:table:ReadCapacityUnits", "dynamodb:table:WriteCapacityUnits"]
